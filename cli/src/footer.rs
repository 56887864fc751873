//! Keeps a few lines below the other output on a terminal.
//!
//! The cursor rests on the empty line above them. So they can be erased without counting lines, even after the window was resized.

use std::io::{IsTerminal, Write, stdout};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const ERASE_BELOW: &str = "\x1b[J";
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

static IS_DRAWN: AtomicBool = AtomicBool::new(false);
static IS_LINE_OPEN: AtomicBool = AtomicBool::new(false);

/// The columns and rows that are available. `None` unless standard output is a terminal that can move its cursor.
pub fn room() -> Option<(usize, usize)> {
    if !stdout().is_terminal() || std::env::var_os("TERM").is_none_or(|name| name == "dumb") {
        return None;
    }
    let size = ratatui::crossterm::terminal::window_size().ok();
    let size = size.filter(|size| size.columns > 0 && size.rows > 0);
    let (columns, rows) = size.map_or((80, 24), |size| (size.columns, size.rows));
    Some((usize::from(columns), usize::from(rows) - 1))
}

/// The lines must fit into [`room`], and have no control characters.
pub fn draw(lines: &[String]) {
    if !lines.is_empty() && !IS_LINE_OPEN.load(Relaxed) {
        write(&format!("\n{ERASE_BELOW}{WRAP_OFF}{}{WRAP_ON}\x1b[{}A\r", lines.join("\n"), lines.len()));
        IS_DRAWN.store(true, Relaxed);
    }
}

pub fn erase() {
    if IS_DRAWN.swap(false, Relaxed) {
        write(&format!("\r{ERASE_BELOW}"));
    }
}

/// Like [`erase`], before output that may end within a line. Nothing is drawn until that line is complete.
pub fn make_way_for(text: &[u8]) {
    erase();
    if let Some(last) = text.last() {
        IS_LINE_OPEN.store(*last != b'\n', Relaxed);
    }
}

fn write(text: &str) {
    let _ = stdout().write_all(text.as_bytes()).and_then(|()| stdout().flush());
}
