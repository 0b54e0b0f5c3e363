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

    /// PARQUET-816.
    pub(super) fn omits_dictionary_header_from_size(&self) -> bool {
        self.is_before("parquet-mr", &[1, 2, 9])
    }
}
