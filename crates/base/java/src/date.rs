//! Dates of the proleptic Gregorian calendar, and the numeric fields of `java.text.SimpleDateFormat`. Times are UTC.

/// The message of Java's `IllegalArgumentException` for a letter that is not a supported field.
#[derive(Debug, thiserror::Error)]
#[error("Illegal pattern character '{0}'")]
pub struct IllegalPatternCharacter(char);

/// Converts days since 1970-01-01 to year, month and day, by the Euclidean affine functions of Neri and Schneider.
#[inline]
pub fn civil(days: i64) -> (i64, u32, u32) {
    // Years begin in March here, so that the leap day is the last of its year.
    let quarter_days = 4 * (days + 719_468) + 3;
    let century = quarter_days.div_euclid(146_097);
    let years = 2_939_745 * u64::from((quarter_days - century * 146_097) as u32 | 3);
    let day_of_year = years as u32 / (4 * 2_939_745);
    let months = 2_141 * day_of_year + 197_913;
    let is_next_year = u32::from(day_of_year >= 306);
    let year = 100 * century + i64::from((years >> 32) as u32 + is_next_year);
    (year, (months >> 16) - 12 * is_next_year, (months & 0xFFFF) / 2_141 + 1)
}

/// Converts a date to days since 1970-01-01. A month or day outside its range carries over, as in a lenient `Calendar`.
#[inline]
pub fn epoch_day(year: i64, month: i64, day: i64) -> i64 {
    // Years begin in March here, so that the leap day is the last of its year.
    let (year, month_from_march) = (year + (month - 3).div_euclid(12), (month - 3).rem_euclid(12));
    let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
    let day_of_year = (153 * month_from_march + 2) / 5 + day - 1;
    era * 146_097 + year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year - 719_468
}

/// Formats milliseconds since 1970 with a pattern such as `yyyy-MM-dd HH:mm:ss:SSS`.
pub fn format(pattern: &str, ms: i64) -> Result<String, IllegalPatternCharacter> {
    let (year, month, day) = civil(ms.div_euclid(86_400_000));
    let of_day = ms.rem_euclid(86_400_000);
    let mut out = String::new();
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        if letter == '\'' {
            // Quoted text; two quotes are one.
            if letters.next_if_eq(&'\'').is_some() {
                out.push('\'');
                continue;
            }
            while let Some(quoted) = letters.next() {
                if quoted == '\'' && letters.next_if_eq(&'\'').is_none() {
                    break;
                }
                out.push(quoted);
            }
            continue;
        }

        if !letter.is_ascii_alphabetic() {
            out.push(letter);
            continue;
        }

        let mut width = 1;
        while letters.next_if_eq(&letter).is_some() {
            width += 1;
        }
        let number = match letter {
            'y' | 'u' if width == 2 => year.rem_euclid(100),
            'y' | 'u' => year,
            'M' => i64::from(month),
            'd' => i64::from(day),
            'H' => of_day / 3_600_000,
            'm' => of_day / 60_000 % 60,
            's' => of_day / 1_000 % 60,
            'S' => of_day % 1_000,
            _ => return Err(IllegalPatternCharacter(letter)),
        };
        out.push_str(&format!("{number:0width$}"));
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_and_dates_convert_both_ways() {
        assert_eq!(epoch_day(2000, 2, 29), 11_016);
        assert_eq!(epoch_day(1999, 14, 30), epoch_day(2000, 3, 1));
        for days in (0..146_097).chain((-800_000..800_000).step_by(97)).chain([i32::MIN, i32::MAX].map(i64::from)) {
            let (year, month, day) = civil(days);
            assert!((1..=12).contains(&month) && day > 0 && days < epoch_day(year, i64::from(month) + 1, 1));
            assert_eq!(epoch_day(year, month.into(), day.into()), days);
        }
    }

    #[test]
    fn a_time_is_printed_by_its_pattern() {
        let shown = |pattern: &str| format(pattern, 1_795_729_471_007).map_err(|error| error.to_string());
        assert_eq!(shown("yyyy-MM-dd HH:mm:ss:SSS").as_deref(), Ok("2026-11-26 21:44:31:007"));
        assert_eq!(shown("d.M.yy 'o''clock' H").as_deref(), Ok("26.11.26 o'clock 21"));
        assert_eq!(shown("b"), Err("Illegal pattern character 'b'".to_owned()));
    }
}
