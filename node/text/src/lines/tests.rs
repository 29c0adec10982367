//! Tests of reading lines in different encodings and with different line endings.

use super::*;

/// A reader that returns one byte per call, to check that results do not depend on chunk
/// boundaries.
struct OneByteReader<'a>(&'a [u8]);

impl Read for OneByteReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.len().min(1);
        buffer[..count].copy_from_slice(&self.0[..count]);
        self.0 = &self.0[count..];
        Ok(count)
    }
}

fn reader<'a>(source: impl Read + 'a, encoding: InputEncoding) -> LineReader<'a> {
    LineReader::new(source, encoding).expect("the input is readable")
}

/// Returns all lines and the final error message, which is empty if reading succeeded.
fn read(bytes: &[u8], encoding: &str) -> (Vec<String>, String) {
    let input_encoding = encoding.parse().expect("the encoding name is valid");
    let collect = |lines: &mut dyn Iterator<Item = Result<Line, LineError>>| {
        let (mut texts, mut problem) = (Vec::new(), String::new());
        for line in lines {
            match line {
                Ok(line) => texts.push(String::from_utf8_lossy(&line.bytes).into_owned()),
                Err(error) => {
                    problem = error.to_string();
                    break;
                }
            }
        }
        (texts, problem)
    };
    let whole = collect(&mut reader(bytes, input_encoding));
    let bytewise = collect(&mut reader(OneByteReader(bytes), input_encoding));
    assert_eq!(whole, bytewise, "{bytes:?}");
    whole
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

const CLEAN: &str = "alice:Grüße\n\nbob:5 €\n";

#[test]
fn all_encodings_and_line_endings_yield_the_same_lines() {
    let clean = ["alice:Grüße", "", "bob:5 €"];
    let crlf = CLEAN.replace('\n', "\r\n");
    let forms: [(&str, Vec<u8>, &str); 14] = [
        ("plain UTF-8", CLEAN.into(), "utf-8"),
        ("with a byte-order mark", format!("\u{feff}{CLEAN}").into(), "utf-8"),
        ("with CRLF", crlf.clone().into(), "utf-8"),
        ("with CRLF and a byte-order mark", format!("\u{feff}{crlf}").into(), "utf-8"),
        ("with CR CR LF", CLEAN.replace('\n', "\r\r\n").into(), "utf-8"),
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
fn ambiguous_input_is_rejected_with_its_line_number() {
    let page = b"fine\nGr\xfc\xdfe\nfine\n";
    for (bytes, encoding, expected) in [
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
        (&b"\xff\xfea\0\n\0\0\xd8b\0\n\0"[..], "utf-8", "line 2 is not UTF-16LE: "),
        (&b"\xef\xbb"[..], "utf-8", "line 1 is not UTF-8"),
        (&b"one\rtwo\r"[..], "utf-8", "the lines end with CR only: convert the input with tr"),
    ] {
        let (lines, problem) = read(bytes, encoding);
        assert!(problem.starts_with(expected), "{problem}");
        assert!(lines.iter().all(|line| line == "fine" || line == "a"), "{lines:?}");
    }
}

#[test]
fn tolerant_reader_continues_after_an_invalid_line() {
    let read_tolerantly = |bytes: &'static [u8]| {
        let lines = reader(OneByteReader(bytes), InputEncoding::default()).tolerate_invalid_lines(
            |problem| {
                assert!(problem.to_string().starts_with("line 2 "), "{problem}");
            },
        );
        lines.map(|line| line.map(|line| line.bytes).map_err(|why| why.to_string()))
    };
    let lines: Result<Vec<_>, _> = read_tolerantly(b"fine\nGr\xfc\xdfe\r\na\0b\nfine\n").collect();
    assert_eq!(
        lines.expect("invalid lines are tolerated"),
        [&b"fine"[..], b"Gr\xfc\xdfe", b"a\0b", b"fine"]
    );
    // An invalid first line is still an error: nothing has been processed yet, so the user can
    // safely retry with another encoding.
    let error = read_tolerantly(b"Gr\xfc\xdfe\nfine\n")
        .next()
        .expect("a line")
        .expect_err("the line is invalid");
    assert!(error.starts_with("line 1 is not UTF-8"), "{error}");
}

#[test]
fn raw_bytes_are_not_decoded() {
    let mut lines = reader(&b"\xef\xbb\xbfa\r\n\xff\0\n\n\n"[..], InputEncoding::Bytes);
    let mut next = || lines.next().map(|line| line.expect("raw bytes are never invalid").bytes);
    assert_eq!(next().as_deref(), Some(&b"\xef\xbb\xbfa\r"[..]));
    assert_eq!(next().as_deref(), Some(&b"\xff\0"[..]));
    assert_eq!((next(), next(), next()), (Some(Vec::new()), Some(Vec::new()), None));
}

#[test]
fn blank_lines_are_kept_unless_they_trail_text() {
    assert_eq!(read(b"\n", "utf-8").0, [""]);
    assert_eq!(read(b"", "utf-8").0, [""; 0]);
    let many = "\n".repeat(3 * BLANK_LINES_MAX);
    assert_eq!(read(format!("a{many}b").as_bytes(), "utf-8").0.len(), 3 * BLANK_LINES_MAX + 1);
}

#[test]
fn carriage_return_within_a_line_is_kept() {
    assert_eq!(read(b"a\rb\nc\rd", "utf-8").0, ["a\rb", "c\rd"]);
    assert_eq!(read(b"a\rb", "bytes").0, ["a\rb"]);
}

#[test]
fn transcoded_line_may_be_longer_than_the_buffers() {
    let line = "ü€𝄞".repeat(CHUNK_BYTES / 8);
    let bytes = utf16(&format!("\u{feff}{line}\r\n"), u16::to_le_bytes);
    assert_eq!(read(&bytes, "utf-8"), (vec![line], String::new()));
}

/// A reader that returns one chunk per call, and panics where a terminal would block.
struct Terminal<'a>(&'a [&'a [u8]]);

impl Read for Terminal<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (chunk, rest) = self.0.split_first().expect("the reader must not wait for more input");
        buffer[..chunk.len()].copy_from_slice(chunk);
        self.0 = rest;
        Ok(chunk.len())
    }
}

#[test]
fn line_is_yielded_without_waiting_for_more_input() {
    for (input, expected) in
        [(&b"now\r\n"[..], "now"), (&b"a\n"[..], "a"), (&b"\xff\xfea\0\n\0"[..], "a")]
    {
        let chunks = [input];
        let mut lines = reader(Terminal(&chunks), InputEncoding::default());
        let line = lines.next().expect("a line is available").expect("the line is valid text");
        assert_eq!(line, Line { number: 1, bytes: expected.into() });
    }
}

#[test]
fn input_is_not_read_again_after_its_end() {
    for (input, count) in [("", 0), ("a", 1), ("a\n", 1), ("one\ntwo", 2), ("\n\n", 2)] {
        for encoding in ["utf-8", "windows-1252"] {
            let chunks = if input.is_empty() { vec![""] } else { vec![input, ""] };
            let chunks: Vec<&[u8]> = chunks.into_iter().map(str::as_bytes).collect();
            let lines = reader(Terminal(&chunks), encoding.parse().expect("the name is valid"));
            assert_eq!(lines.count(), count, "{input:?} in {encoding}");
        }
    }
}

#[test]
fn unbounded_line_is_rejected() {
    let endless = io::repeat(b'x');
    let problem =
        reader(endless, InputEncoding::default()).next().expect("the reader yields an error");
    assert!(
        problem
            .expect_err("the line is too long")
            .to_string()
            .starts_with("line 1 exceeds the limit")
    );
}
