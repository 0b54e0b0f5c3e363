//! The secrets of jobs: which parts of a definition are secret, and how they are kept out of logs and errors.
//!
//! This prevents accidents. A script has its secrets, and can always write them in a form that is not recognised.

mod escapes;
mod lines;
mod recognition;
mod redactor;

pub use lines::HiddenLines;
pub use recognition::{
    is_secret_setting, literal_index_login, literals, literals_of_program, secrets_of, without_literals,
};
pub use redactor::{Redactor, new_token};
