//! `describe`, `summary` and the `DataFrame.stat` functions, built from aggregates.

use andiron_plan::spec::{self, Expr as E, Literal, Statistic};
use andiron_plan::sql;
use andiron_planner::Resolved;
use andiron_planner::plans::joined;
use andiron_values::SparkError;

use super::Resolver;
use super::filters::random;
use super::scope::is_text;

fn text(value: impl Into<String>) -> E {
    E::Literal(Literal::String(value.into()))
}

fn cast(expr: E, data_type: spec::DataType) -> E {
    E::Cast { expr: Box::new(expr), data_type, mode: spec::CastMode::Legacy }
}

fn double(value: E) -> E {
    cast(value, spec::DataType::Double)
}

impl Resolver<'_> {
    /// The parts of a name that may be quoted or nested. The plain name of a column is one part, whatever it contains.
    pub(super) fn parts_of(&self, input: &Resolved, name: &str) -> Vec<String> {
        let is_plain = input.columns.iter().any(|column| self.same_name(&column.name, name));
        sql::name_parts(name).ok().filter(|_| !is_plain).unwrap_or_else(|| vec![name.to_owned()])
    }

    fn named(&self, input: &Resolved, name: &str) -> E {
        E::attribute(self.parts_of(input, name))
    }

    pub(super) async fn statistic(&self, input: Resolved, kind: &Statistic) -> Result<Resolved, SparkError> {
        let bivariate = |function: &str, a: &str, b: &str, name: &str| {
            // Unlike the aggregate functions, these treat null as zero.
            let or =
                |value: E, default: f64| E::function("coalesce", vec![value, E::Literal(Literal::Double(default))]);
            let value = E::function(function, [a, b].map(|name| or(double(self.named(&input, name)), 0.0)).into());
            self.project(input.clone(), &[or(value, if name == "corr" { f64::NAN } else { 0.0 }).alias(name)])
        };

        match kind {
            Statistic::Describe { columns } => {
                self.summary(input, columns, &["count", "mean", "stddev", "min", "max"].map(str::to_owned))
            }
            Statistic::Summary { statistics } if statistics.is_empty() => {
                let defaults = ["count", "mean", "stddev", "min", "25%", "50%", "75%", "max"].map(str::to_owned);
                self.summary(input, &[], &defaults)
            }
            Statistic::Summary { statistics } => self.summary(input, &[], statistics),
            Statistic::Covariance { column_1, column_2 } => bivariate("covar_samp", column_1, column_2, "cov"),
            Statistic::Correlation { column_1, column_2, method } => {
                if let Some(method) = method.as_deref().filter(|method| *method != "pearson") {
                    return Err(SparkError::illegal_argument(format!(
                        "requirement failed: Currently only the calculation of the Pearson Correlation coefficient is supported, not {method}."
                    )));
                }
                bivariate("corr", column_1, column_2, "corr")
            }
            Statistic::ApproxQuantile { columns, probabilities, relative_error } => {
                // The cast saturates, so a relative error of 0 gives exact quantiles.
                let accuracy = E::Literal(Literal::Integer(((1.0 / relative_error.abs()).ceil() as i32).max(1)));
                let shares: Vec<E> = probabilities.iter().map(|p| E::Literal(Literal::Double(*p))).collect();
                let of_column = |name: &String| {
                    let null = E::Literal(Literal::Null(spec::DataType::Double));
                    let number = E::function("nanvl", vec![double(self.named(&input, name)), null]);
                    let arguments = vec![number, E::function("array", shares.clone()), accuracy.clone()];
                    let found = E::function("percentile_approx", arguments);
                    E::function("coalesce", vec![found, E::function("array", Vec::new())])
                };
                let all = E::function("array", columns.iter().map(of_column).collect());
                self.project(input, &[all.alias("approx_quantile")])
            }
            Statistic::Crosstab { column_1, column_2 } => {
                let key = |name: &String| {
                    E::function("coalesce", vec![cast(self.named(&input, name), spec::DataType::String), text("null")])
                };
                let aggregate = spec::Aggregate {
                    input: Box::new(spec::RelationNode::OneRow.into()),
                    kind: spec::GroupKind::GroupBy,
                    grouping: vec![key(column_1).alias(format!("{column_1}_{column_2}"))],
                    aggregates: vec![E::function("count", vec![E::Literal(Literal::Integer(1))])],
                    is_select_list: false,
                    having: None,
                };
                let heading = E::function("replace", vec![key(column_2), text("`"), text("")]);
                let counted = self.pivot(input, &aggregate, &heading, &[]).await?;
                self.fill_na(counted, &[], &[Literal::Long(0)])
            }
            Statistic::SampleBy { column, fractions, seed } => {
                let branches = fractions.iter().map(|(value, fraction)| {
                    (
                        E::function("<=>", vec![column.clone(), E::Literal(value.clone())]),
                        E::Literal(Literal::Double(*fraction)),
                    )
                });
                let share = E::Case {
                    operand: None,
                    branches: branches.collect(),
                    otherwise: Some(Box::new(E::Literal(Literal::Double(0.0)))),
                };
                self.filter(input, &E::function("<", vec![random(*seed), share]))
            }
            Statistic::FreqItems { columns, support } => self.frequent_items(&input, columns, support.unwrap_or(0.01)),
        }
    }

    /// For each column, the values that occur in at least the fraction `support` of the rows.
    fn frequent_items(&self, input: &Resolved, columns: &[String], support: f64) -> Result<Resolved, SparkError> {
        if !(1e-4..=1.0).contains(&support) {
            return Err(SparkError::illegal_argument(format!(
                "requirement failed: Support must be in [1e-4, 1], but got {support}."
            )));
        }

        let mut all = self.one_row()?;
        for name in columns {
            let counts = spec::Aggregate {
                input: Box::new(spec::RelationNode::OneRow.into()),
                kind: spec::GroupKind::GroupBy,
                grouping: vec![self.named(input, name).alias("item")],
                aggregates: vec![sql::expression("count(1) / sum(count(1)) OVER () AS share")?],
                is_select_list: false,
                having: None,
            };
            let items =
                sql::expression(&format!("(collect_set(struct(item)) FILTER (WHERE share >= {support:e})).item"))?;
            let frequent =
                self.project(self.aggregate(input.clone(), &counts)?, &[items.alias(format!("{name}_freqItems"))])?;
            all.plan = joined(all.plan, frequent.plan, datafusion::logical_expr::JoinType::Inner, None)?;
            all.columns.extend(frequent.columns);
        }
        Ok(all)
    }

    /// One row for each statistic, with all values as strings.
    fn summary(&self, input: Resolved, columns: &[String], statistics: &[String]) -> Result<Resolved, SparkError> {
        let scope = self.scope(&input);
        let (mut names, mut attributes) = (Vec::new(), Vec::new());
        let all: Vec<String> = input.columns.iter().map(|c| c.name.clone()).collect();
        for name in if columns.is_empty() { &all } else { columns } {
            let parts = self.parts_of(&input, name);
            let (value, _) = scope.attribute(&parts, None)?;
            if value.data_type.is_numeric() || value.is_text() {
                names.extend(parts.last().cloned());
                attributes.push((E::attribute(parts), is_text(&value.data_type)));
            }
        }

        let mut aggregates = Vec::new();
        for statistic in statistics {
            for (attribute, is_string) in attributes.iter().cloned() {
                let value = match statistic.to_lowercase().as_str() {
                    "count" => E::function("count", vec![attribute]),
                    "count_distinct" => {
                        let mut call = E::function("count", vec![attribute]);
                        if let E::Function(function) = &mut call {
                            function.is_distinct = true;
                        }
                        call
                    }
                    "approx_count_distinct" => E::function("approx_count_distinct", vec![attribute]),
                    "mean" => E::function("avg", vec![double(attribute)]),
                    "stddev" => E::function("stddev", vec![double(attribute)]),
                    "min" => E::function("min", vec![attribute]),
                    "max" => E::function("max", vec![attribute]),
                    other => match other.strip_suffix('%').and_then(|p| p.parse::<f64>().ok()) {
                        Some(share) => {
                            let value = if is_string { double(attribute) } else { attribute };
                            E::function("percentile_approx", vec![value, E::Literal(Literal::Double(share / 100.0))])
                        }
                        None => {
                            return Err(SparkError::illegal_argument(format!("{other} is not a recognised statistic")));
                        }
                    },
                };
                aggregates.push(cast(value, spec::DataType::String).alias(format!("s{}", aggregates.len())));
            }
        }

        if names.is_empty() {
            // Only the statistics' names are left.
            let rows = statistics.iter().map(|s| vec![text(s)]).collect::<Vec<_>>();
            let values = self.values(&rows)?;
            return Ok(super::project::aliased(values, &[], &["summary".to_owned()]));
        }

        let row = self.project(input.clone(), &aggregates)?;
        let rows = i32::try_from(statistics.len()).unwrap_or(i32::MAX);
        let mut arguments = vec![E::Literal(Literal::Integer(rows))];
        for (i, statistic) in statistics.iter().enumerate() {
            arguments.push(text(statistic));
            arguments.extend((0..names.len()).map(|n| E::attribute([format!("s{}", i * names.len() + n)])));
        }
        let names = std::iter::once("summary".to_owned()).chain(names).collect();
        let stacked = E::Alias { expr: Box::new(E::function("stack", arguments)), names, metadata: None };
        self.project(row, &[stacked])
    }
}
