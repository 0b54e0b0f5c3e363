//! What the names of functions and variables mean in the plan that is being resolved.

use std::collections::HashMap;
use std::sync::Arc;

use andiron_catalog::CatalogSession;
use andiron_catalog::cache::Source;
use andiron_catalog::routines::Variable;
use andiron_plan::spec::{DataType, Expr, NameParts, walk};
use andiron_values::SparkError;
use andiron_values::datetime::Zone;
use parking_lot::Mutex;

use crate::routines::body::Body;
use crate::routines::lookup::Owner;
use crate::routines::variables;

/// A variable, and how many parts of an attribute's name are its name.
type Found = Result<(Arc<Variable>, usize), SparkError>;

/// Filled before the expressions of a node are resolved, which cannot wait for the catalog.
#[derive(Default)]
pub struct Routines {
    /// With the name of the call, in lower case.
    functions: Mutex<Vec<(String, Arc<Body>)>>,
    variables: Mutex<HashMap<NameParts, Found>>,
}

impl Routines {
    pub fn function(&self, name: &str, is_table: bool) -> Option<Arc<Body>> {
        let is_called = |(known, body): &&(String, Arc<Body>)| {
            body.function.definition.is_table == is_table && *known == name.to_lowercase()
        };
        self.functions.lock().iter().find(is_called).map(|(_, body)| Arc::clone(body))
    }

    pub fn has_functions(&self) -> bool {
        !self.functions.lock().is_empty()
    }

    pub fn add_function(&self, name: &str, body: Body) {
        self.functions.lock().push((name.to_lowercase(), Arc::new(body)));
    }

    /// The variable that a name means unless a column has it.
    pub fn variable(&self, name: &[String]) -> Option<Found> {
        self.variables.lock().get(name).cloned()
    }

    /// Notes the names that may be variables, and returns their values as the sources of a cached relation.
    pub fn add_variables(
        &self,
        session: &CatalogSession,
        names: &[&[String]],
        owner: Option<Owner<'_>>,
    ) -> Vec<Source> {
        let (mut sources, permanent) = (Vec::new(), owner.filter(|owner| owner.is_permanent));
        if session.catalog().variables.is_empty() || permanent.is_some_and(|owner| !owner.is_new) {
            return sources;
        }
        for name in names {
            let Some((variable, parts)) = variables::at_start(session, name) else { continue };
            sources.push(Source::Routine(variable.version.to_string()));
            let refusal = permanent.map(|owner| owner.refers_to_temporary("VARIABLE", &variable.name));
            self.variables.lock().insert(name.to_vec(), refusal.map_or(Ok((variable, parts)), Err));
        }
        sources
    }

    /// The text of a variable or of its field within the name of a column.
    pub fn variable_text(&self, name: &[String], zone: Zone) -> Option<String> {
        let (variable, parts) = self.variable(name)?.ok()?;
        Some([&[variables::printed(&variable, zone)?], &name[parts..]].concat().join("."))
    }

    /// The type of a whole variable or of a function's result.
    pub fn declared_type(&self, expr: &Expr) -> Option<DataType> {
        match expr {
            Expr::Function(call) => Some(self.function(&call.name, false)?.returns.clone()),
            Expr::Attribute { name, .. } => {
                let (variable, parts) = self.variable(name)?.ok()?;
                (parts == name.len()).then(|| variable.data_type.clone())
            }
            _ => None,
        }
    }

    /// Whether an expression calls a function whose value may differ each time.
    pub fn is_random(&self, expr: &Expr) -> bool {
        matches!(expr, Expr::Function(call) if self.function(&call.name, false).is_some_and(|it| !it.is_deterministic()))
            || walk::parts(expr).into_iter().any(|part| self.is_random(part))
    }
}
