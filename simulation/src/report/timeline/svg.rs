//! A minimal SVG writer. It escapes all input, so the output is always well-formed.

use std::fmt::Write as _;

/// An SVG document under construction.
#[derive(Debug, Default)]
pub struct Svg(String);

impl Svg {
    /// Draws a rectangle (left, top, width, height) with a tooltip.
    pub fn rect(&mut self, class: &str, at: (f64, f64, f64, f64), title: &str) {
        self.open_rect(class, at);
        self.0.push('>');
        self.title(title);
        self.0.push_str("</rect>\n");
    }

    /// Draws a rectangle with an explicit fill color.
    pub fn filled_rect(&mut self, class: &str, at: (f64, f64, f64, f64), color: &str, title: &str) {
        self.open_rect(class, at);
        let _ = write!(self.0, " style=\"fill:{}\">", escape(color));
        self.title(title);
        self.0.push_str("</rect>\n");
    }

    fn open_rect(&mut self, class: &str, (x, y, width, height): (f64, f64, f64, f64)) {
        let class = escape(class);
        let (width, height) = (width.max(0.0), height.max(0.0));
        let _ = write!(
            self.0,
            "<rect class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" \
             height=\"{height:.1}\""
        );
    }

    fn title(&mut self, title: &str) {
        if !title.is_empty() {
            let _ = write!(self.0, "<title>{}</title>", escape(title));
        }
    }

    /// Draws left-aligned text; `y` is the baseline.
    pub fn text(&mut self, class: &str, x: f64, y: f64, text: &str) {
        let (class, text) = (escape(class), escape(text));
        let _ = writeln!(self.0, "<text class=\"{class}\" x=\"{x:.1}\" y=\"{y:.1}\">{text}</text>");
    }

    /// Draws a line.
    pub fn line(&mut self, class: &str, (x1, y1): (f64, f64), (x2, y2): (f64, f64)) {
        let class = escape(class);
        let _ = writeln!(
            self.0,
            "<line class=\"{class}\" x1=\"{x1:.1}\" y1=\"{y1:.1}\" x2=\"{x2:.1}\" y2=\"{y2:.1}\"/>"
        );
    }

    /// Draws a small triangle with its tip at the given point.
    pub fn triangle(&mut self, class: &str, (x, y): (f64, f64), title: &str) {
        let class = escape(class);
        let _ = write!(self.0, "<path class=\"{class}\" d=\"M{x:.1} {y:.1}l-4 -7h8z\">");
        self.title(title);
        self.0.push_str("</path>\n");
    }

    /// Returns the complete `<svg>` element.
    pub fn finish(self, width: f64, height: f64) -> String {
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width:.0}\" height=\"{height:.0}\" \
             viewBox=\"0 0 {width:.0} {height:.0}\">\n{}</svg>",
            self.0
        )
    }
}

/// Escapes text for HTML and replaces control characters with spaces.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            '\n' | '\t' => escaped.push(c),
            c if c.is_control() => escaped.push(' '),
            c => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_text_is_escaped() {
        assert_eq!(escape("<a b='c'>&\"\u{1b}"), "&lt;a b=&#39;c&#39;&gt;&amp;&quot; ");
        let mut svg = Svg::default();
        svg.rect("x\"y", (1.0, 2.0, -3.0, 4.0), "</title><script>");
        let text = svg.finish(10.0, 10.0);
        assert!(!text.contains("<script>") && text.contains("width=\"0.0\""), "{text}");
    }
}
