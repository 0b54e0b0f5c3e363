//! The server's settings that reads and writes depend on. A pool such as PgBouncer passes a connection on after each
//! transaction, so they are made for one transaction at a time.

use andiron_values::datetime::Zone;

const SEARCH_PATH: &str = "search_path";

/// PgBouncer keeps these for each of its clients.
const TRACKED_BY_POOLS: [&str; 2] = ["TimeZone", "DateStyle"];

#[derive(Clone)]
pub(super) struct Settings(Vec<(&'static str, String)>);

impl Settings {
    pub fn new(zone: Zone, current_schema: Option<&str>) -> Self {
        let zone = zone.id();
        let fixed = [("TimeZone", &*zone), ("DateStyle", "ISO"), ("extra_float_digits", "3"), ("bytea_output", "hex")];
        let all = fixed.into_iter().chain(current_schema.map(|schemas| (SEARCH_PATH, schemas)));
        Self(all.map(|(name, value)| (name, value.to_owned())).collect())
    }

    /// The statements that make the settings until the end of the transaction.
    pub fn for_transaction(&self) -> String {
        self.assignments(true)
    }

    /// The statements that make the settings until [`Settings::read_and_reset`].
    pub fn for_session(&self) -> String {
        self.assignments(false)
    }

    /// The statements for a pool that permits no transactions; none if it would lose the schema.
    pub fn for_statement_pool(&self) -> Option<String> {
        let tracked = self.0.iter().filter(|(name, _)| TRACKED_BY_POOLS.contains(name)).cloned().collect();
        self.0.iter().all(|(name, _)| *name != SEARCH_PATH).then(|| Self(tracked).for_session())
    }

    /// The statements that return one row for [`Settings::update`], and restore the server's own values.
    pub fn read_and_reset(&self) -> String {
        let names = || self.0.iter().map(|(name, _)| name);
        let values = Vec::from_iter(names().map(|name| format!("current_setting('{name}')"))).join(", ");
        format!("SELECT {values};{}", String::from_iter(names().map(|name| format!(" RESET {name};"))))
    }

    pub fn update(&mut self, row: &tokio_postgres::SimpleQueryRow) {
        for (index, (_, value)) in self.0.iter_mut().enumerate() {
            if let Ok(Some(current)) = row.try_get(index) {
                current.clone_into(value);
            }
        }
    }

    fn assignments(&self, is_local: bool) -> String {
        let assignment = |(name, value): &(&str, String)| match *name {
            // SET would take the whole list for the name of one schema.
            SEARCH_PATH => format!("SELECT set_config('{name}', {}, {is_local});", literal(value)),
            _ => format!("SET {} {name} = {};", if is_local { "LOCAL" } else { "SESSION" }, literal(value)),
        };
        self.0.iter().map(assignment).collect()
    }
}

/// A string for the statements that take no parameters. This form does not depend on the server's settings.
pub(super) fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}
