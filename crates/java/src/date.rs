//! Dates of the proleptic Gregorian calendar, and the numeric fields of `java.text.SimpleDateFormat`. Times are UTC.

/// The message of Java's `IllegalArgumentException` for a letter that is not a supported field.
#[derive(Debug, thiserror::Error)]
#[error("Illegal pattern character '{0}'")]
pub struct IllegalPatternCharacter(char);

/// Converts days since 1970-01-01 to year, month and day.
#[inline]
pub fn civil(days: i64) -> (i64, u32, u32) {
    let z = days + 719_468;
    let era = z.div_euclid(146_097);
    let day_of_era = z.rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let mp = (5 * day_of_year + 2) / 153;
    let day = u32::try_from(day_of_year - (153 * mp + 2) / 5 + 1).unwrap_or(1);
    let month = u32::try_from(if mp < 10 { mp + 3 } else { mp - 9 }).unwrap_or(1);
    (year_of_era + era * 400 + i64::from(month <= 2), month, day)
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
        for days in (-800_000..800_000).step_by(97) {
            let (year, month, day) = civil(days);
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
