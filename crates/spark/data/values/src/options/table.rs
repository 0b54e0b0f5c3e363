//! Tables of options. A row declares an option's key, type and default, or says how far the option is supported.

use std::fmt;

/// Declares a module with a constant for each row that has a name, and with `TABLE` for
/// [`Options::check`](crate::Options::check). The manual's reference is generated from the rows.
///
/// ```text
/// option_table! {
///     pub mod csv_read {
///         "header" as HEADER: Flag(false);
///         "sep" as SEP: Text;
///         "locale": Only("en-US");
///     }
/// }
/// ```
///
/// A row has a type (`Flag`, `Integer` or `Text`) or an [`OptionUse`]. An option without a fixed default is read as an
/// `Option`. One with a syntax or an error message of its own is `Text`, and its reader parses it.
#[macro_export]
macro_rules! option_table {
    ($($(#[$doc:meta])* $visibility:vis mod $table:ident {
        $($key:literal $(as $name:ident)?: $kind:ident $(($value:literal))?;)*
    })*) => {$(
        $(#[$doc])*
        $visibility mod $table {
            $($crate::option_table!(@row [$($name)?] $key $kind $($value)?);)*

            #[allow(dead_code, reason = "a table that refuses nothing needs no check")]
            pub const TABLE: &$crate::options::OptionTable = &[$(($key, $crate::option_table!(@use $kind $($value)?))),*];
        }
    )*};

    (@row [] $($rest:tt)*) => {};
    (@row [$name:ident] $key:literal Flag) => { $crate::option_table!(@constant $name OptionalFlag $key None); };
    (@row [$name:ident] $key:literal Integer) => { $crate::option_table!(@constant $name OptionalInteger $key None); };
    (@row [$name:ident] $key:literal Text) => { $crate::option_table!(@constant $name OptionalText $key None); };
    (@row [$name:ident] $key:literal Refused) => { $crate::option_table!(@constant $name OptionalText $key None); };
    (@row [$name:ident] $key:literal Only $only:literal) => { $crate::option_table!(@constant $name Text $key $only); };
    (@row [$name:ident] $key:literal $kind:ident $default:literal) => {
        $crate::option_table!(@constant $name $kind $key $default);
    };
    (@constant $name:ident $kind:ident $key:literal $default:expr) => {
        pub const $name: $crate::options::$kind = $crate::options::Declared { key: $key, default: $default };
    };

    (@use Flag $($default:literal)?) => { $crate::options::OptionUse::Honoured };
    (@use Integer $($default:literal)?) => { $crate::options::OptionUse::Honoured };
    (@use Text $($default:literal)?) => { $crate::options::OptionUse::Honoured };
    (@use $usage:ident $($only:literal)?) => { $crate::options::OptionUse::$usage $(($only))? };
}

/// An option that [`Options::value`](crate::Options::value) reads as `T`. It is displayed as its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Declared<T> {
    pub key: &'static str,
    pub default: T,
}

pub type Flag = Declared<bool>;
pub type Integer = Declared<i64>;
pub type Text = Declared<&'static str>;
pub type OptionalFlag = Declared<Option<bool>>;
pub type OptionalInteger = Declared<Option<i64>>;
pub type OptionalText = Declared<Option<&'static str>>;

impl<T> fmt::Display for Declared<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.key)
    }
}

/// How far an option is supported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OptionUse {
    /// It is implemented. A row says so in the place of a type if the option is declared elsewhere, or is a prefix.
    Honoured,
    /// It is ignored, because it affects only performance or file layout, never the result.
    Harmless,
    /// Only this value is supported, which is also the default.
    Only(&'static str),
    /// It is not supported.
    Refused,
}

/// The keys of a table, and how far each is supported.
pub type OptionTable = [(&'static str, OptionUse)];
