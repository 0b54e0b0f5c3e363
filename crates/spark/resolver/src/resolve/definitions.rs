//! Common table expressions.

use andiron_execution::Resolved;
use andiron_execution::once::Once;
use andiron_plan::spec::Relation;
use andiron_values::{SparkError, settings};

use super::{Names, Resolver};

impl Resolver<'_> {
    /// Resolves WITH. An inner definition hides an outer one. Where Spark 2 took the outer one, in a definition and in
    /// the subquery of an expression, the name is contested, and a policy that the user has set decides.
    pub(super) async fn with_definitions(
        &self,
        definitions: &[(String, Relation)],
        body: &Relation,
        names: &Names,
        depth: usize,
    ) -> Result<Resolved, SparkError> {
        let policy = self.session.conf().given(settings::CTE_PRECEDENCE_POLICY).unwrap_or_default();
        let (mut inner, mut marks) = (Names { contested: Vec::new(), ..names.clone() }, Vec::new());
        for (name, definition) in definitions {
            let (key, size) = (name.to_lowercase(), self.size.get());
            let mut rows = self.relation(definition, &inner, depth).await?;
            self.size.set(size)?;
            if policy == "EXCEPTION" && names.contested.contains(&key) {
                let message = format!(
                    "Name `{name}` is ambiguous in nested CTE. Set \"{}\" to \"CORRECTED\" to use the inner definition, or to \"LEGACY\" to use the outer one.",
                    settings::CTE_PRECEDENCE_POLICY.key
                );
                return Err(SparkError::analysis("AMBIGUOUS_ALIAS_IN_NESTED_CTE", "42KD0", message));
            }
            if policy != "LEGACY" {
                marks.push(Once::mark(&mut rows.plan)?);
            } else if names.contested.contains(&key) {
                continue;
            }
            inner.definitions.insert(key.clone(), rows);
            inner.contested.push(key);
        }

        inner.contested.clone_from(&names.contested);
        let Resolved { plan, columns } = self.relation(body, &inner, depth).await?;
        Ok(Resolved { plan: marks.into_iter().try_fold(plan, |plan, mark| mark.finish(plan))?, columns })
    }
}

impl Names {
    /// The names as the subquery of an expression sees them.
    pub(super) fn in_subquery(&self) -> Self {
        Self { contested: self.definitions.keys().cloned().collect(), ..self.clone() }
    }
}
