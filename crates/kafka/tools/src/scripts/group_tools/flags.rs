//! The options that several of the tools for groups have.

use crate::args::options::{Flag, flag, maybe_value, value};

pub(crate) const COMMAND_CONFIG: Flag = value("command-config", "file", "Properties for the admin client.");
pub(crate) const TIMEOUT: Flag = value("timeout", "ms", "Timeout of each call (default: 30000).");
pub(crate) const DRY_RUN: Flag = flag("dry-run", "Show new offsets without setting them.");
pub(crate) const EXECUTE: Flag = flag("execute", "Set the new offsets.");
pub(crate) const EXPORT: Flag = flag("export", "Print the new offsets as CSV.");
pub(crate) const TO_OFFSET: Flag = value("to-offset", "offset", "Reset to this offset.");
pub(crate) const FROM_FILE: Flag = value("from-file", "file", "Reset to the offsets of a CSV file.");
pub(crate) const TO_DATETIME: Flag =
    value("to-datetime", "YYYY-MM-DDThh:mm:ss.sss", "Reset to the first offset at or after this time.");
pub(crate) const BY_DURATION: Flag =
    value("by-duration", "PnDTnHnMnS", "Reset to the offset at this duration before now.");
pub(crate) const TO_EARLIEST: Flag = flag("to-earliest", "Reset to the earliest offset.");
pub(crate) const TO_LATEST: Flag = flag("to-latest", "Reset to the latest offset.");
pub(crate) const TO_CURRENT: Flag = flag("to-current", "Reset to the current offset.");
pub(crate) const SHIFT_BY: Flag =
    value("shift-by", "number", "Shift the offsets by this number, which may be negative.");
pub(crate) const GROUP: Flag = value("group", "group", "The group; may be repeated.");
pub(crate) const ALL_GROUPS: Flag = flag("all-groups", "All groups.");
pub(crate) const MEMBERS: Flag = flag("members", "Describe the members.").only_with(&["describe"]);
pub(crate) const OFFSETS: Flag =
    flag("offsets", "Describe offsets and lag; the default of --describe.").only_with(&["describe"]);
pub(crate) const VERBOSE: Flag = flag("verbose", "Show additional columns.").only_with(&["describe"]);
pub(crate) const STATE: Flag =
    maybe_value("state", "states", "Describe the state; with --list show it, and only groups in these states.")
        .only_with(&["describe", "list"]);
