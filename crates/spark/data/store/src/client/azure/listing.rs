//! The XML of Azure's List Blobs.

use andiron_http::reason::element;
use percent_encoding::percent_decode_str;
use quick_xml::escape::escape;

/// The parameters of the request.
pub(super) const PARAMETERS: [&str; 7] =
    ["restype", "comp", "prefix", "delimiter", "marker", "maxresults", "startFrom"];

pub(super) const EMPTY: &str = "<EnumerationResults><Blobs/></EnumerationResults>";

const DIRECTORY: &str = "<ResourceType>directory</ResourceType>";
/// Begins a name that is percent-encoded, because XML cannot hold one of its characters.
const ENCODED_NAME: &str = "<Name Encoded=\"true\">";

/// The page with all names as they are stored, and with the marker `name/` in place of each directory.
pub(super) fn normalised(page: &str) -> String {
    with_decoded_names(page).split_inclusive("</Blob>").map(with_marker).collect()
}

fn with_decoded_names(page: &str) -> String {
    let mut pieces = page.split(ENCODED_NAME);
    let mut result = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (encoded, rest) = piece.split_at(piece.find('<').unwrap_or_default());
        let name = percent_decode_str(encoded).decode_utf8_lossy();
        result.extend(["<Name>", &*escape(name), rest]);
    }
    result
}

/// `piece` ends with a `Blob`, and may begin with elements `BlobPrefix`, which are directories too.
fn with_marker(piece: &str) -> String {
    match piece.rsplit_once("<Blob>") {
        Some((before, blob)) if blob.contains(DIRECTORY) => {
            let marker = blob.replacen("</Name>", "/</Name>", 1).replacen(DIRECTORY, "", 1);
            format!("{before}<Blob>{marker}")
        }
        _ => piece.to_owned(),
    }
}

pub(super) fn is_empty_last_page(page: &str) -> bool {
    let has_entries = page.contains("<Blob>") || page.contains("<BlobPrefix>");
    !has_entries && element(page, "NextMarker").is_none_or(str::is_empty)
}

/// A listing that has only the marker of a directory. `modified` is an HTTP date.
pub(super) fn of_marker(name: &str, modified: &str) -> String {
    let name = escape(name);
    let properties = format!("<Last-Modified>{modified}</Last-Modified><Content-Length>0</Content-Length>");
    let blob = format!("<Blob><Name>{name}</Name><Properties>{properties}<Content-Type/></Properties></Blob>");
    format!("<EnumerationResults><Blobs>{blob}</Blobs></EnumerationResults>")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_become_markers_and_names_are_decoded() {
        let prefix = format!("<BlobPrefix><Name>p/</Name>{DIRECTORY}</BlobPrefix>");
        let file = "<Blob><Name>d/f</Name><ResourceType>file</ResourceType></Blob>";
        let page = format!("{prefix}{file}<Blob>{ENCODED_NAME}d%2F%26%EF%BF%BF</Name>{DIRECTORY}</Blob><NextMarker/>");

        let expected = format!("{prefix}{file}<Blob><Name>d/&amp;\u{FFFF}/</Name></Blob><NextMarker/>");
        assert_eq!(normalised(&page), expected);
    }

    #[test]
    fn an_empty_page_may_have_a_successor() {
        assert!(is_empty_last_page("<Blobs /><NextMarker />"));
        assert!(is_empty_last_page("<Blobs></Blobs><NextMarker></NextMarker>"));
        assert!(!is_empty_last_page("<Blobs /><NextMarker>2!a</NextMarker>"));
        assert!(!is_empty_last_page(&of_marker("d/", "")));
    }
}
