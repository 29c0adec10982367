//! The timeline's time axis.

use kontiki_checks::history::Ms;

use super::svg::Svg;

/// Width of the label column, in pixels.
pub const LABELS_WIDTH: f64 = 124.0;
/// Pixels per simulated second, unless the plot's width limits apply.
const PIXELS_PER_SECOND: f64 = 22.0;
/// Minimum and maximum width of the plot, in pixels.
const WIDTH: (f64, f64) = (1_100.0, 4_000.0);
/// Right margin for labels near the end, in pixels.
const MARGIN: f64 = 80.0;
/// Minimum distance between two axis ticks, in pixels.
const TICK_SPACING_MIN: f64 = 70.0;

/// Maps simulated times to x coordinates.
#[derive(Debug, Clone, Copy)]
pub struct Scale {
    end: Ms,
    pixels: f64,
}

/// Converts a time to a float; exact for any realistic run.
#[expect(clippy::cast_precision_loss, reason = "no run lasts 2^53 milliseconds")]
fn float(ms: Ms) -> f64 {
    ms as f64
}

impl Scale {
    /// Creates a scale from time 0 to `end`.
    pub fn new(end: Ms) -> Self {
        let end = end.max(1);
        Self { end, pixels: (float(end) / 1_000.0 * PIXELS_PER_SECOND).clamp(WIDTH.0, WIDTH.1) }
    }

    /// Returns the end time.
    pub fn end(self) -> Ms {
        self.end
    }

    /// Returns the width of the plot in pixels, including the margin.
    pub fn width(self) -> f64 {
        self.pixels + MARGIN
    }

    /// Returns the x coordinate of a time.
    pub fn x(self, at: Ms) -> f64 {
        float(at.min(self.end)) / float(self.end) * self.pixels
    }

    /// Converts a width in pixels to a duration of at least 1 ms.
    pub fn duration(self, pixels: f64) -> Ms {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small value")]
        let ms = (pixels / self.pixels * float(self.end)).ceil() as Ms;
        ms.max(1)
    }

    /// Draws the time axis with its ticks and grid lines.
    pub fn draw_axis(self, plot: &mut Svg, height: f64) {
        let step = self.step();
        for tick in (0..=self.end / step).map(|count| count * step) {
            let x = self.x(tick);
            plot.line("grid", (x, 18.0), (x, height));
            let seconds = float(tick) / 1_000.0;
            plot.text("axis", x + 2.0, 12.0, &format!("{seconds} s"));
        }
    }

    /// Returns the time between two ticks: 1, 2 or 5 times a power of ten.
    fn step(self) -> Ms {
        let step_min = self.duration(TICK_SPACING_MIN);
        let mut power = 1;
        loop {
            for step in [power, 2 * power, 5 * power] {
                if step >= step_min {
                    return step;
                }
            }
            power *= 10;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_limited_in_number() {
        for (end, step) in [(1, 1), (900, 100), (10_000, 1_000), (90_000, 5_000)] {
            assert_eq!(Scale::new(end).step(), step, "{end}");
        }
        for end in [1, 77, 12_345, 3_600_000, 1_000_000_000] {
            let scale = Scale::new(end);
            assert!(end / scale.step() <= 60, "{end}");
            assert!(scale.x(end) < scale.width() && scale.x(Ms::MAX) == scale.x(end));
        }
    }
}
