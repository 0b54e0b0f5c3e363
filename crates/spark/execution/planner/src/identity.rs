//! Which column of which DataFrames a column is. `frame.column` is resolved by this.

use std::sync::Arc;

/// The DataFrame that has made a column, by its plan id, and the column's position there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Origin {
    frame: i64,
    position: usize,
}

/// What a column has passed unchanged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The DataFrame with this plan id.
    Frame(i64),
    /// A join with USING that has hidden it.
    Join,
    /// A view or a micro-batch. The plan ids below it may be those that another process has counted.
    View,
}

/// A list that shares its tail, so that a long chain of DataFrames does not copy it at each step.
struct Link {
    step: Step,
    earlier: Option<Arc<Link>>,
}

impl Drop for Link {
    /// A recursion could exhaust the stack.
    fn drop(&mut self) {
        let mut next = self.earlier.take();
        while let Some(mut link) = next.and_then(Arc::into_inner) {
            next = link.earlier.take();
        }
    }
}

/// A column keeps its identity while operators pass it on. One that is computed or renamed begins with the default.
#[derive(Clone, Default)]
pub struct Identity {
    origin: Option<Origin>,
    last: Option<Arc<Link>>,
}

impl Identity {
    /// The identity of a column that each of these DataFrames has.
    pub fn in_frames(plan_ids: &[i64]) -> Self {
        let mut identity = Self::default();
        identity.add_frames(plan_ids);
        identity
    }

    /// Notes that the column is at this position of a DataFrame's output.
    pub fn enter(&mut self, frame: i64, position: usize) {
        self.origin.get_or_insert(Origin { frame, position });
        self.push(Step::Frame(frame));
    }

    /// Notes that these DataFrames have the column, though not in their output.
    pub fn add_frames(&mut self, plan_ids: &[i64]) {
        for frame in plan_ids {
            self.push(Step::Frame(*frame));
        }
    }

    /// The identity of a hidden key of a join that is selected.
    pub fn revealed(&self) -> Self {
        let mut identity = self.clone();
        identity.push(Step::Join);
        identity
    }

    pub fn enter_view(&mut self) {
        self.push(Step::View);
    }

    pub fn origin(&self) -> Option<Origin> {
        self.origin
    }

    /// The last DataFrame that has the column, unless a view is above it.
    pub fn last_frame(&self) -> Option<i64> {
        self.steps_above_view().find_map(|step| if let Step::Frame(frame) = step { Some(frame) } else { None })
    }

    /// The number of steps since a DataFrame had the column. `None` if it never had it, or only below a view.
    pub fn distance_from(&self, frame: i64) -> Option<usize> {
        self.steps_above_view().position(|step| step == Step::Frame(frame))
    }

    /// Whether a DataFrame had the column, also below a view.
    pub fn has_passed(&self, frame: i64) -> bool {
        self.steps().any(|step| step == Step::Frame(frame))
    }

    fn push(&mut self, step: Step) {
        self.last = Some(Arc::new(Link { step, earlier: self.last.take() }));
    }

    /// The latest comes first.
    fn steps(&self) -> impl Iterator<Item = Step> {
        std::iter::successors(self.last.as_deref(), |link| link.earlier.as_deref()).map(|link| link.step)
    }

    fn steps_above_view(&self) -> impl Iterator<Item = Step> {
        self.steps().take_while(|step| *step != Step::View)
    }
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        self.origin == other.origin && self.steps().eq(other.steps())
    }
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("origin", &self.origin).finish_non_exhaustive()
    }
}
