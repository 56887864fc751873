//! Shows an upload on standard error: one redrawn line on a terminal, and a line now and then elsewhere.

use crate::render::image::short_image;
use crate::render::words::binary_size;
use crate::stdio::say;
use std::io::{IsTerminal, Write, stderr};
use std::time::{Duration, Instant};
use swarm_images::SavedLayer;
use swarm_model::ImageRef;
use swarm_proto::v1;

const REDRAW_EVERY: Duration = Duration::from_millis(100);
const LOG_EVERY: Duration = Duration::from_secs(10);
const ERASE_LINE: &str = "\r\x1b[K";

pub struct Progress {
    image: String,
    is_terminal: bool,
    is_drawn: bool,
    shown_at: Instant,
    /// The image's distinct layers; 0 until an upload starts.
    layers: usize,
    /// The most and the fewest layers that a manager has asked for in any attempt.
    most_missing: usize,
    fewest_missing: usize,
    /// Compressed, in all attempts.
    sent_bytes: u64,
    /// This attempt has read `read_bytes` of the `missing_bytes` in the export.
    read_bytes: u64,
    missing_bytes: u64,
}

impl Progress {
    pub fn new(image: &ImageRef) -> Self {
        Self {
            image: short_image(&image.to_string()),
            is_terminal: stderr().is_terminal(),
            is_drawn: false,
            shown_at: Instant::now(),
            layers: 0,
            most_missing: 0,
            fewest_missing: usize::MAX,
            sent_bytes: 0,
            read_bytes: 0,
            missing_bytes: 0,
        }
    }

    pub fn fewest_missing_layers(&self) -> usize {
        self.fewest_missing
    }

    pub fn start(&mut self, missing: &[SavedLayer], layers: usize) {
        self.layers = layers;
        self.most_missing = self.most_missing.max(missing.len());
        self.fewest_missing = self.fewest_missing.min(missing.len());
        (self.read_bytes, self.missing_bytes) = (0, missing.iter().map(|layer| layer.extent.size).sum());
    }

    pub fn note_chunk(&mut self, read_bytes: u64, sent_bytes: u64) {
        self.read_bytes += read_bytes;
        self.sent_bytes += sent_bytes;
        let percent = self.read_bytes * 100 / self.missing_bytes.max(1);
        self.show(&format!("{percent}%, {} sent", binary_size(self.sent_bytes)));
    }

    pub fn note_copies(&mut self, progress: &v1::PushProgress) {
        if progress.needed_copies > 0 {
            self.show(&format!(
                "stored on {} of {} required managers",
                progress.copies, progress.needed_copies
            ));
        }
    }

    pub fn say(&mut self, status: &str) {
        self.erase();
        say(&format!("Pushing {}: {status}", self.image));
    }

    pub fn finish(mut self) {
        self.erase();
        let Self { image, layers, most_missing, sent_bytes, .. } = &self;
        if *layers == 0 {
            return say(&format!("The cluster already has {image}."));
        }
        let (size, had) = (binary_size(*sent_bytes), layers.saturating_sub(*most_missing));
        say(&format!(
            "Pushed {image}: sent {most_missing} of {layers} layers ({size}); the cluster had {had}."
        ));
    }

    pub fn show(&mut self, status: &str) {
        let interval = if self.is_terminal { REDRAW_EVERY } else { LOG_EVERY };
        if self.shown_at.elapsed() < interval {
            return;
        }
        self.shown_at = Instant::now();
        if !self.is_terminal {
            return self.say(status);
        }
        // A wrapped line could not be erased, so wrapping is off while the line is written.
        let _ = write!(stderr(), "{ERASE_LINE}\x1b[?7lPushing {}: {status}\x1b[?7h", self.image);
        self.is_drawn = true;
    }

    fn erase(&mut self) {
        if std::mem::take(&mut self.is_drawn) {
            let _ = write!(stderr(), "{ERASE_LINE}");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.erase();
    }
}
