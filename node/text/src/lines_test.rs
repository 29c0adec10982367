//! Tests of reading lines in different encodings and with different line endings.

use super::*;

/// A reader that returns one byte per call, to check that results do not depend on chunk
/// boundaries.
struct Dripping<'a>(&'a [u8]);

impl Read for Dripping<'_> {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        let few = self.0.len().min(1);
        room[..few].copy_from_slice(&self.0[..few]);
        self.0 = &self.0[few..];
        Ok(few)
    }
}

/// Returns all lines and the final error message, which is empty if reading succeeded.
fn read(bytes: &[u8], encoding: &str) -> (Vec<String>, String) {
    let written = encoding.parse().expect("the encoding name is valid");
    let collect = |lines: &mut dyn Iterator<Item = Result<Line, Problem>>| {
        let (mut texts, mut problem) = (Vec::new(), String::new());
        for line in lines {
            match line {
                Ok(line) => texts.push(String::from_utf8_lossy(&line.bytes).into_owned()),
                Err(why) => {
                    problem = why.to_string();
                    break;
                }
            }
        }
        (texts, problem)
    };
    let whole = collect(&mut LineReader::new(bytes, written));
    let dripping = collect(&mut LineReader::new(Dripping(bytes), written));
    assert_eq!(whole, dripping, "{bytes:?}");
    whole
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

const CLEAN: &str = "alice:Grüße\n\nbob:5 €\n";

#[test]
fn a_file_is_the_same_however_it_was_saved() {
    let clean = ["alice:Grüße", "", "bob:5 €"];
    let crlf = CLEAN.replace('\n', "\r\n");
    let forms: [(&str, Vec<u8>, &str); 15] = [
        ("plain UTF-8", CLEAN.into(), "utf-8"),
        ("with a byte-order mark", format!("\u{feff}{CLEAN}").into(), "utf-8"),
        ("with CRLF", crlf.clone().into(), "utf-8"),
        ("with CRLF and a byte-order mark", format!("\u{feff}{crlf}").into(), "utf-8"),
        ("with CR CR LF", CLEAN.replace('\n', "\r\r\n").into(), "utf-8"),
        ("with CR", CLEAN.replace('\n', "\r").into(), "utf-8"),
        ("with mixed line endings", CLEAN.replacen('\n', "\r\n", 1).into(), "utf-8"),
        ("without a final line ending", CLEAN.trim_end().into(), "utf-8"),
        ("with blank lines at the end", format!("{CLEAN}\n  \n\t\r\n").into(), "utf-8"),
        (
            "in UTF-16LE with CRLF, as from PowerShell",
            utf16(&format!("\u{feff}{crlf}"), u16::to_le_bytes),
            "utf-8",
        ),
        ("in big-endian UTF-16", utf16(&format!("\u{feff}{CLEAN}"), u16::to_be_bytes), "utf-8"),
        ("in UTF-16LE without a byte-order mark", utf16(CLEAN, u16::to_le_bytes), "utf-16le"),
        ("in a code page", b"alice:Gr\xfc\xdfe\r\n\r\nbob:5 \x80\r\n".into(), "windows-1252"),
        (
            "with a byte-order mark that overrides the encoding",
            format!("\u{feff}{CLEAN}").into(),
            "windows-1252",
        ),
        ("with one trailing blank line", format!("{CLEAN}\n").into(), "utf-8"),
    ];
    for (form, bytes, encoding) in forms {
        let (lines, problem) = read(&bytes, encoding);
        assert_eq!(
            (lines.as_slice(), problem.as_str()),
            (&clean.map(String::from)[..], ""),
            "{form}"
        );
    }
}

#[test]
fn what_could_be_two_things_is_refused_with_its_line() {
    let page = b"fine\nGr\xfc\xdfe\nfine\n";
    for (bytes, encoding, said) in [
        (
            &page[..],
            "utf-8",
            "line 2 is not UTF-8: specify the encoding, such as --encoding windows-1252",
        ),
        (
            &utf16("a\nb\n", u16::to_le_bytes)[..],
            "utf-8",
            "line 1 contains a NUL byte: use --encoding utf-16le",
        ),
        (&b"\xff\xfea\0\n\0b"[..], "utf-8", "line 2 is not UTF-16LE: "),
        (&b"fine\nPK\x03\x04\0\0"[..], "utf-8", "line 2 contains a NUL byte"),
        (&b"fine\n\x81\n"[..], "shift_jis", "line 2 is not Shift_JIS"),
    ] {
        let (lines, problem) = read(bytes, encoding);
        assert!(problem.starts_with(said), "{problem}");
        assert!(lines.iter().all(|line| line == "fine" || line == "a"), "{lines:?}");
    }
}

#[test]
fn what_goes_on_for_ever_does_not_end_for_a_wrong_letter() {
    let passing = |bytes: &'static [u8]| {
        let lines = LineReader::new(Dripping(bytes), Written::default()).passing(|problem| {
            assert!(problem.to_string().starts_with("line 2 "), "{problem}");
        });
        lines.map(|line| line.map(|line| line.bytes).map_err(|why| why.to_string()))
    };
    let lines: Result<Vec<_>, _> = passing(b"fine\nGr\xfc\xdfe\r\na\0b\nfine\n").collect();
    assert_eq!(
        lines.expect("invalid lines are tolerated"),
        [&b"fine"[..], b"Gr\xfc\xdfe", b"a\0b", b"fine"]
    );
    // An invalid first line is still an error: no line was yielded yet, so the user can safely
    // rerun with another encoding.
    let refused =
        passing(b"Gr\xfc\xdfe\nfine\n").next().expect("a line").expect_err("the line is invalid");
    assert!(refused.starts_with("line 1 is not UTF-8"), "{refused}");
}

#[test]
fn bytes_are_taken_as_they_are() {
    let mut lines = LineReader::new(&b"\xef\xbb\xbfa\r\n\xff\0\n\n\n"[..], Written::Bytes);
    let mut next = || lines.next().map(|line| line.expect("raw bytes are never invalid").bytes);
    assert_eq!(next().as_deref(), Some(&b"\xef\xbb\xbfa\r"[..]));
    assert_eq!(next().as_deref(), Some(&b"\xff\0"[..]));
    assert_eq!((next(), next(), next()), (Some(Vec::new()), Some(Vec::new()), None));
}

#[test]
fn an_input_of_blank_lines_only_is_what_it_is() {
    assert_eq!(read(b"\n", "utf-8").0, [""]);
    assert_eq!(read(b"", "utf-8").0, [""; 0]);
    let many = "\n".repeat(3 * BLANK_MAX);
    assert_eq!(read(format!("a{many}b").as_bytes(), "utf-8").0.len(), 3 * BLANK_MAX + 1);
}

/// A reader that returns one line and panics if it is read again.
struct Endless(bool);

impl Read for Endless {
    fn read(&mut self, room: &mut [u8]) -> io::Result<usize> {
        assert!(
            !std::mem::replace(&mut self.0, true),
            "the reader must yield a line before reading more input"
        );
        room[..5].copy_from_slice(b"now\r\n");
        Ok(5)
    }
}

#[test]
fn a_line_waits_for_nothing() {
    let mut lines = LineReader::new(Endless(false), Written::default());
    let line = lines.next().expect("a line is available").expect("the line is valid text");
    assert_eq!(line, Line { number: 1, bytes: b"now".to_vec() });
}

#[test]
fn a_line_that_never_ends_is_refused() {
    let endless = io::repeat(b'x');
    let problem =
        LineReader::new(endless, Written::default()).next().expect("the reader yields an error");
    assert!(
        problem
            .expect_err("the line is too long")
            .to_string()
            .starts_with("line 1 exceeds the limit")
    );
}
