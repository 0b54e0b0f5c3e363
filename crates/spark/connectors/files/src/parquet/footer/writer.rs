//! The program that has written a file, and its known defects.

pub(super) struct Writer<'a> {
    name: &'a str,
    /// Empty, and so less than any other, if the file names none.
    version: Vec<u32>,
}

impl<'a> Writer<'a> {
    /// Parses a text such as `parquet-mr version 1.5.0-cdh5.7.0 (build 1f3a)`.
    pub(super) fn parse(created_by: &'a str) -> Self {
        let (name, version) = created_by.split_once(" version ").unwrap_or((created_by, ""));
        Self { name, version: version.split(['.', '-', ' ']).map_while(|part| part.parse().ok()).collect() }
    }

    fn is_before(&self, name: &str, version: &[u32]) -> bool {
        self.name == name && self.version.as_slice() < version
    }

    /// PARQUET-686. It includes the versions that could store other bytes than those of the bounds (PARQUET-251).
    pub(super) fn compares_all_as_signed(&self) -> bool {
        self.is_before("parquet-mr", &[1, 10]) || self.is_before("parquet-cpp", &[1, 3])
    }

    /// PARQUET-1655. The versions without it are named `parquet-cpp-arrow`.
    pub(super) fn misorders_binary_decimals(&self) -> bool {
        self.name == "parquet-cpp"
    }

    /// Polars before 2.0, which names no version, merges the bounds of pages wrongly if one is a negative decimal or a
    /// prefix of another. <https://github.com/pola-rs/polars/issues/29347>, <https://github.com/pola-rs/polars/pull/25886>
    pub(super) fn misstates_bounds_of_bytes(&self) -> bool {
        self.name == "Polars"
    }

    /// The bounds of a chunk with NaN can leave out other values.
    pub(super) fn misstates_bounds_of_floats(&self) -> bool {
        self.name.starts_with("Polars") && self.is_before(self.name, &[2, 2])
    }

    /// Only the categoricals of pandas get a dictionary, and their bounds are in the order of the categories.
    pub(super) fn misorders_dictionaries(&self) -> bool {
        self.name == "fastparquet-python"
    }

    /// Each page can have the count of its whole chunk. <https://github.com/pola-rs/polars/issues/29321>
    pub(super) fn miscounts_nulls_of_pages(&self) -> bool {
        self.name == "Polars"
    }

    /// PARQUET-816.
    pub(super) fn omits_dictionary_header_from_size(&self) -> bool {
        self.is_before("parquet-mr", &[1, 2, 9])
    }
}
