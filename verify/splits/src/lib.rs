//! The checker of `splits`. The trial of the command's advice (`cli/tests/advice`) uses it too.

pub mod history;
