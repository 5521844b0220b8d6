//! Text files that people edit.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Reads a text file without the byte-order mark that editors on Windows may add. Errors do not name the file.
pub fn read_text(path: &Path) -> Result<String, String> {
    let mut text = fs::read_to_string(path).map_err(|error| match error.kind() {
        ErrorKind::InvalidData => "it is not UTF-8: save it in that encoding".to_owned(),
        _ => error.to_string(),
    })?;
    if text.starts_with('\u{feff}') {
        text.remove(0);
    }
    Ok(text)
}
