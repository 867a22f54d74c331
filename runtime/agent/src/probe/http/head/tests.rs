//! Response heads and how Go 1.26's client parses them. Most cases were tested with it, the others
//! follow its source.

use super::*;

const END: &str = "Content-Length: 2\r\n\r\nhi";
const TAKEN: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n";

/// Parses a response, both at once and byte by byte, and returns the canonical head.
#[track_caller]
fn read(response: &[u8]) -> Result<Option<String>, String> {
    let whole = HeadReader::default().feed(response)?.map(|(head, rest)| {
        assert!(response.ends_with(rest));
        String::from_utf8(head.canonical()).expect("the test data is ASCII")
    });
    let mut reader = HeadReader::default();
    let mut parts = response.iter().map(|byte| reader.feed(std::slice::from_ref(byte)));
    let found = parts.find_map(|part| part.expect("it was accepted at once"));
    let found = found.map(|(head, _)| String::from_utf8(head.canonical()).expect("as before"));
    assert_eq!(found, whole);
    Ok(whole)
}

#[track_caller]
fn takes(response: impl AsRef<[u8]>, expected: &str) {
    assert_eq!(read(response.as_ref()).as_ref().map(Option::as_deref), Ok(Some(expected)));
}

#[track_caller]
fn refuses(response: impl AsRef<[u8]>, expected: &str) {
    assert_eq!(read(response.as_ref()), Err(expected.to_owned()));
}

#[test]
fn the_status_line_needs_a_version_and_three_digits() {
    for (line, taken) in [
        ("HTTP/1.1 200 ", "HTTP/1.1 200 "),
        ("HTTP/1.1 200", "HTTP/1.1 200 "),
        ("HTTP/1.1  200  OK", "HTTP/1.1 200  OK"),
        ("HTTP/1.1 200 All\tgood \x01", "HTTP/1.1 200 All\tgood ?"),
        ("HTTP/1.0 200 OK", "HTTP/1.1 200 OK"),
        ("HTTP/2.0 200 OK", "HTTP/1.1 200 OK"),
        ("HTTP/9.9 999 OK", "HTTP/1.1 999 OK"),
    ] {
        let expected = format!("{taken}\r\nContent-Length: 2\r\n\r\n");
        takes(format!("{line}\r\n{END}"), &expected);
        takes(format!("{line}\n{END}"), &expected);
    }
    for (line, why) in [
        ("http/1.1 200 OK", "malformed HTTP version \"http/1.1\""),
        ("HTTP/1.10 200 OK", "malformed HTTP version \"HTTP/1.10\""),
        ("HTTP/1 200 OK", "malformed HTTP version \"HTTP/1\""),
        ("ICY 200 OK", "malformed HTTP version \"ICY\""),
        ("HTTP/1.1\t200 OK", "malformed HTTP status code \"OK\""),
        ("HTTP/1.1 200\tOK", "malformed HTTP status code \"200\\tOK\""),
        ("HTTP/1.1 2000 OK", "malformed HTTP status code \"2000\""),
        ("HTTP/1.1 -20 OK", "malformed HTTP status code \"-20\""),
        ("HTTP/1.1 20x OK", "malformed HTTP status code \"20x\""),
        // Go accepts these two, but no check passes with them.
        ("HTTP/1.1 +20 OK", "malformed HTTP status code \"+20\""),
        ("HTTP/1.1 099 OK", "malformed HTTP status code \"099\""),
        (" HTTP/1.1 200 OK", "malformed HTTP status code \"HTTP/1.1\""),
        ("hello", "malformed HTTP response \"hello\""),
        ("", "malformed HTTP response \"\""),
    ] {
        refuses(format!("{line}\r\n{END}"), why);
    }
}

#[test]
fn unusual_fields_are_accepted_as_go_does() {
    let many: String = (0..2000).map(|number| format!("X-{number}: y\r\n")).collect();
    let long = format!("X: {}\r\n", "y".repeat(1 << 20));
    for fields in [
        "X-A: one\r\n two\r\n\tthree\r\n",
        "X-A: one\r\n \r\n",
        "X-A : one\r\n",
        "X A: one\r\n",
        "X-A:\r\n",
        "X-A: \u{e9}\r\n",
        "Content-Length : x\r\n",
        "Trailer: Content-Length\r\n",
        "Connection: close\r\n",
        &many,
        &long,
    ] {
        takes(format!("HTTP/1.1 200 OK\r\n{fields}{END}"), TAKEN);
    }
    takes([&b"HTTP/1.1 200 OK\r\nX-A: \xff\r\n"[..], END.as_bytes()].concat(), TAKEN);
    for (line, why) in [
        (" X-A: one", "malformed MIME header initial line: \" X-A: one\""),
        ("X-A\t: one", "malformed MIME header line: \"X-A\\t: one\""),
        ("X-A\r\n : one", "malformed MIME header: missing colon: \"X-A\""),
        ("no colon", "malformed MIME header: missing colon: \"no colon\""),
        (": one", "malformed MIME header line: \": one\""),
        ("X(a): one", "malformed MIME header line: \"X(a): one\""),
        ("X-\u{e9}: one", "malformed MIME header line: \"X-\u{e9}: one\""),
        ("X-A: a\0b", "malformed MIME header line: \"X-A: a\\x00b\""),
        ("X-A: a\rb", "malformed MIME header line: \"X-A: a\\rb\""),
        ("X-A: a\r", "malformed MIME header line: \"X-A: a\\r\""),
    ] {
        refuses(format!("HTTP/1.1 200 OK\r\n{line}\r\n{END}"), why);
    }
}

#[test]
fn the_length_of_the_body_is_determined_or_the_head_rejected() {
    let chunked = Ok("\r\nTransfer-Encoding: chunked");
    let closed = Ok("");
    for (fields, expected) in [
        ("", closed),
        ("Content-Length: 2\r\nContent-Length:  2 \r\n", Ok("\r\nContent-Length: 2")),
        ("Transfer-Encoding: chunked\r\n", chunked),
        ("Transfer-Encoding: CHUNKED\r\nContent-Length: 7\r\n", chunked),
        ("Transfer-Encoding: chunked\r\nTrailer: X, Y\r\n", chunked),
        ("Transfer-Encoding : gzip\r\n", closed),
        (
            "Content-Length: 3\r\nContent-Length: 2\r\n",
            Err("http: message cannot contain multiple Content-Length headers; got [\"3\" \"2\"]"),
        ),
        ("Content-Length:\r\n", Err("invalid empty Content-Length \"\"")),
        ("Content-Length: x\r\n", Err("bad Content-Length \"x\"")),
        ("Content-Length: +2\r\n", Err("bad Content-Length \"+2\"")),
        ("Content-Length: 2, 2\r\n", Err("bad Content-Length \"2, 2\"")),
        (
            "Content-Length: 9223372036854775808\r\n",
            Err("bad Content-Length \"9223372036854775808\""),
        ),
        ("Transfer-Encoding: gzip\r\n", Err("unsupported transfer encoding: \"gzip\"")),
        (
            "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n",
            Err("too many transfer encodings: [\"chunked\" \"chunked\"]"),
        ),
        (
            "Transfer-Encoding: chunked\r\nTrailer: X, content-length\r\n",
            Err("bad trailer key \"content-length\""),
        ),
    ] {
        let response = format!("HTTP/1.1 200 OK\r\n{fields}\r\nhi");
        match expected {
            Ok(body) => takes(response, &format!("HTTP/1.1 200 OK{body}\r\n\r\n")),
            Err(why) => refuses(response, why),
        }
    }
    // HTTP/1.0 has no transfer encodings.
    takes("HTTP/1.0 200 OK\r\nTransfer-Encoding: gzip\r\n\r\nhi", "HTTP/1.1 200 OK\r\n\r\n");
}

#[test]
fn interim_responses_are_skipped() {
    let interim = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n";
    takes(format!("{interim}HTTP/1.1 200 OK\r\n{END}"), TAKEN);
    takes("HTTP/1.1 101 Switching Protocols\r\n\r\n", "HTTP/1.1 101 Switching Protocols\r\n\r\n");
    refuses("HTTP/1.1 100 Continue\r\nContent-Length: x\r\n\r\n", "bad Content-Length \"x\"");
}

#[test]
fn only_a_field_with_exactly_this_name_is_a_location() {
    takes(
        "HTTP/1.1 302 Found\r\nlocation: /a\r\n b\r\nLocation: /c\r\n\r\n",
        "HTTP/1.1 302 Found\r\nLocation: /a b\r\n\r\n",
    );
    takes("HTTP/1.1 302 Found\r\nLocation : /a\r\n\r\n", "HTTP/1.1 302 Found\r\n\r\n");
}

#[test]
fn an_incomplete_head_is_read_up_to_a_limit() {
    for cut in ["", "HTTP/1.1 200", "HTTP/1.1 200 OK\r\n", "HTTP/1.1 200 OK\r\nX: y\r\n\r"] {
        assert_eq!(read(cut.as_bytes()), Ok(None), "{cut:?}");
    }
    let mut reader = HeadReader::default();
    let why = loop {
        match reader.feed(&[b'y'; 1 << 20]) {
            Ok(found) => assert_eq!(found, None),
            Err(why) => break why,
        }
    };
    assert_eq!(why, "net/http: server response headers exceeded 10485760 bytes; aborted");
}
