//! Time zones: the ids that Spark accepts, and their offsets.

use chrono::{DateTime, LocalResult, NaiveDateTime, Offset, TimeZone, Utc};
use chrono_tz::{OffsetComponents, Tz};
use serde::{Deserialize, Serialize};

use super::{DAY_US, SECOND_US, civil, days_of};
use crate::SparkError;

/// The largest offset from UTC, in seconds.
pub(super) const OFFSET_SECONDS_MAX: i32 = 18 * 3600;

const YEAR_1972_US: i64 = 730 * DAY_US;

/// A time zone, of a session or from a timestamp string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Zone {
    /// A fixed offset, in seconds east of UTC.
    Fixed(i32, Prefix),
    /// A region with its rules.
    Named(Tz),
}

/// The prefix of a fixed zone's id. It is the whole id if the offset is zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Prefix {
    /// `+02:00`, `Z`.
    None,
    /// `UTC+02:00`.
    Utc,
    /// `GMT+02:00`.
    Gmt,
    /// `UT+02:00`.
    Ut,
    /// `Etc/UTC`, the zone of most servers. Treating it as fixed avoids offset lookups.
    EtcUtc,
}

impl Prefix {
    fn text(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Utc => "UTC",
            Self::Gmt => "GMT",
            Self::Ut => "UT",
            Self::EtcUtc => "Etc/UTC",
        }
    }
}

/// Java's `ZoneId.SHORT_IDS`.
fn short_zone(name: &str) -> Option<&'static str> {
    Some(match name {
        "ACT" => "Australia/Darwin",
        "AET" => "Australia/Sydney",
        "AGT" => "America/Argentina/Buenos_Aires",
        "ART" => "Africa/Cairo",
        "AST" => "America/Anchorage",
        "BET" => "America/Sao_Paulo",
        "BST" => "Asia/Dhaka",
        "CAT" => "Africa/Harare",
        "CNT" => "America/St_Johns",
        "CST" => "America/Chicago",
        "CTT" => "Asia/Shanghai",
        "EAT" => "Africa/Addis_Ababa",
        "ECT" => "Europe/Paris",
        "EST" => "-05:00",
        "HST" => "-10:00",
        "IET" => "America/Indiana/Indianapolis",
        "IST" => "Asia/Kolkata",
        "JST" => "Asia/Tokyo",
        "MIT" => "Pacific/Apia",
        "MST" => "-07:00",
        "NET" => "Asia/Yerevan",
        "NST" => "Pacific/Auckland",
        "PLT" => "Asia/Karachi",
        "PNT" => "America/Phoenix",
        "PRT" => "America/Puerto_Rico",
        "PST" => "America/Los_Angeles",
        "SST" => "Pacific/Guadalcanal",
        "VST" => "Asia/Ho_Chi_Minh",
        _ => return None,
    })
}

impl From<Zone> for String {
    fn from(zone: Zone) -> Self {
        zone.id()
    }
}

impl TryFrom<String> for Zone {
    type Error = SparkError;

    fn try_from(id: String) -> Result<Self, SparkError> {
        Self::of_session(&id)
    }
}

impl Zone {
    pub const UTC: Self = Self::Fixed(0, Prefix::Utc);

    /// Parses ids such as `UTC`, `Z`, `+02:00`, `GMT+2`, `Europe/Berlin` and `PST`.
    pub fn parse(id: &str) -> Option<Self> {
        match id {
            "Z" => return Some(Self::of_offset(0)),
            "Etc/UTC" => return Some(Self::Fixed(0, Prefix::EtcUtc)),
            // Java does not have this id.
            "ROC" => return None,
            _ => {}
        }
        if id.starts_with(['+', '-']) {
            return offset_seconds(id).map(Self::of_offset);
        }

        for prefix in [Prefix::Utc, Prefix::Gmt, Prefix::Ut] {
            match id.strip_prefix(prefix.text()) {
                Some("") => return Some(Self::Fixed(0, prefix)),
                Some(offset) if offset.starts_with(['+', '-']) => {
                    return Some(Self::Fixed(offset_seconds(offset)?, prefix));
                }
                _ => {}
            }
        }
        match short_zone(id) {
            Some(id) => Self::parse(id),
            None => id.parse().ok().map(Self::Named),
        }
    }

    /// Parses a session time zone, with Spark's error for an unknown one.
    pub fn of_session(name: &str) -> Result<Self, SparkError> {
        Self::parse(name.trim())
            .ok_or_else(|| SparkError::plain(crate::Exception::DateTime, format!("Unknown time-zone ID: {name}")))
    }

    pub(super) fn of_offset(seconds: i32) -> Self {
        Self::Fixed(seconds, Prefix::None)
    }

    /// Whether the zone is UTC by one of its usual ids.
    pub fn is_utc(self) -> bool {
        matches!(self, Self::Fixed(0, _))
    }

    /// Converts a local time to microseconds since the epoch. A time in a gap is shifted forward, and an ambiguous time
    /// resolves to its first occurrence.
    #[inline]
    pub fn to_utc(self, local_us: i64) -> i64 {
        let seconds = match self {
            Self::Fixed(seconds, _) => seconds,
            Self::Named(_) => match self.offsets_of_local(local_us) {
                Some((first, _)) => first,
                // Java shifts a skipped time forward by the length of the gap: the offset before it applies.
                None => self.offset_at(local_us.saturating_sub(DAY_US)),
            },
        };
        local_us.saturating_sub(i64::from(seconds) * SECOND_US)
    }

    /// The offsets at the first and last occurrence of a local time, or `None` if it falls into a gap.
    pub(super) fn offsets_of_local(self, local_us: i64) -> Option<(i32, i32)> {
        match self {
            Self::Fixed(seconds, _) => Some((seconds, seconds)),
            Self::Named(tz) => {
                let offsets = tz.offset_from_local_datetime(&naive(local_us)?);
                match offsets.map(|offset| offset.fix().local_minus_utc()) {
                    LocalResult::Single(only) => Some((only, only)),
                    LocalResult::Ambiguous(first, last) => Some((first, last)),
                    LocalResult::None => None,
                }
            }
        }
    }

    /// Converts an instant to local time, in microseconds as if it were UTC.
    #[inline]
    pub fn to_local(self, utc_us: i64) -> i64 {
        utc_us.saturating_add(i64::from(self.offset_at(utc_us)) * SECOND_US)
    }

    /// Seconds east of UTC at an instant.
    #[inline]
    pub fn offset_at(self, utc_us: i64) -> i32 {
        match self {
            Self::Fixed(seconds, _) => seconds,
            Self::Named(tz) => region_offset_at(tz, utc_us),
        }
    }

    /// Whether daylight saving time applies at an instant.
    pub(super) fn is_daylight(self, utc_us: i64) -> bool {
        match self {
            Self::Fixed(..) => false,
            // The database counts Ireland's winter as negative daylight saving time; Java does not.
            Self::Named(Tz::Europe__Dublin | Tz::Eire) if utc_us > YEAR_1972_US => self.offset_at(utc_us) > 0,
            Self::Named(tz) => {
                naive(utc_us).is_some_and(|utc| tz.offset_from_utc_datetime(&utc).dst_offset().num_seconds() > 0)
            }
        }
    }

    /// The offset at an instant without daylight saving time, in seconds.
    pub(super) fn standard_offset_at(self, utc_us: i64) -> i32 {
        match self {
            Self::Fixed(seconds, _) => seconds,
            Self::Named(Tz::Europe__Dublin | Tz::Eire) if utc_us > YEAR_1972_US => 0,
            Self::Named(tz) => {
                naive(utc_us).map_or(0, |utc| tz.offset_from_utc_datetime(&utc).base_utc_offset().num_seconds() as i32)
            }
        }
    }

    /// The name by which Arrow and pandas know the zone. They lack Java's `PST` and `GMT+8`.
    pub fn arrow_name(self) -> String {
        match self {
            Self::Fixed(0, _) => "UTC".to_owned(),
            Self::Fixed(seconds, _) => {
                let (sign, minutes) = (if seconds < 0 { '-' } else { '+' }, seconds.abs() / 60);
                format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60)
            }
            Self::Named(tz) => tz.name().to_owned(),
        }
    }

    /// The id as Java normalises it: `Europe/Berlin`, `+02:00`, `GMT+08:00`, `Z`.
    pub fn id(self) -> String {
        match self {
            Self::Named(tz) => tz.name().to_owned(),
            Self::Fixed(0, Prefix::None) => "Z".to_owned(),
            Self::Fixed(0, prefix) => prefix.text().to_owned(),
            Self::Fixed(offset, prefix) => {
                let (sign, magnitude) = (if offset < 0 { '-' } else { '+' }, offset.abs());
                let id = format!("{}{sign}{:02}:{:02}", prefix.text(), magnitude / 3600, magnitude / 60 % 60);
                if magnitude % 60 == 0 { id } else { format!("{id}:{:02}", magnitude % 60) }
            }
        }
    }
}

fn region_offset_at(tz: Tz, utc_us: i64) -> i32 {
    naive(utc_us).map_or(0, |utc| tz.offset_from_utc_datetime(&utc).fix().local_minus_utc())
}

/// Converts to a time with the same zone offsets that chrono can look up. The zone tables end in 2099, so a later year
/// is mapped to an earlier one with the same weekdays.
fn naive(mut us: i64) -> Option<NaiveDateTime> {
    const YEAR_2099_US: i64 = 47_117 * DAY_US;
    if us > YEAR_2099_US {
        let march = |year: i32| days_of(year, 3, 1).map(i64::from);
        let march_first = march(i32::try_from(civil(us / DAY_US).0).ok()?)?;
        us -= (2088..2099).filter_map(march).map(|other| march_first - other).find(|days| days % 7 == 0)? * DAY_US;
    }
    DateTime::<Utc>::from_timestamp_micros(us).map(|t| t.naive_utc())
}

/// `+h`, `+hh`, `+hhmm`, `+hhmmss`, `+h:m` and `+h:mm:ss`, where `h` and `m` are one or two digits.
fn offset_seconds(text: &str) -> Option<i32> {
    let (sign, rest) = text.as_bytes().split_first()?;
    let [h1, h2, m1, m2, s1, s2] = match *rest {
        [h] => [b'0', h, b'0', b'0', b'0', b'0'],
        [h1, h2] => [h1, h2, b'0', b'0', b'0', b'0'],
        [h, b':', m] => [b'0', h, b'0', m, b'0', b'0'],
        [h, b':', m1, m2] => [b'0', h, m1, m2, b'0', b'0'],
        [h1, h2, b':', m] => [h1, h2, b'0', m, b'0', b'0'],
        [h1, h2, m1, m2] | [h1, h2, b':', m1, m2] => [h1, h2, m1, m2, b'0', b'0'],
        [h, b':', m1, m2, b':', s1, s2] => [b'0', h, m1, m2, s1, s2],
        [h1, h2, m1, m2, s1, s2] | [h1, h2, b':', m1, m2, b':', s1, s2] => [h1, h2, m1, m2, s1, s2],
        _ => return None,
    };
    let number = |tens: u8, ones: u8| {
        (matches!(tens, b'0'..=b'5') && ones.is_ascii_digit()).then(|| i32::from((tens - b'0') * 10 + (ones - b'0')))
    };

    let seconds = number(h1, h2)? * 3600 + number(m1, m2)? * 60 + number(s1, s2)?;
    (seconds <= OFFSET_SECONDS_MAX).then_some(if *sign == b'-' { -seconds } else { seconds })
}
