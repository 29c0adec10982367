//! Tests with the signatures that AWS publishes for its example key.

use http::Request;

use super::*;

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
/// The signing time in AWS's examples: 20150830T123600Z.
const SIGNED_MS: i64 = 1_440_938_160_000;

fn get(uri: &str, service: &str, hex_value: &str) -> Parts {
    let authorization = format!(
        "{ALGORITHM} Credential=AKIDEXAMPLE/20150830/us-east-1/{service}/aws4_request, \
         SignedHeaders=host;x-amz-date, Signature={hex_value}"
    );
    let request = Request::get(uri)
        .header("host", "example.amazonaws.com")
        .header("x-amz-date", "20150830T123600Z")
        .header("authorization", authorization);
    request.body(()).unwrap().into_parts().0
}

#[test]
fn published_signatures_match_their_requests_and_no_others() {
    for (uri, hex_value) in [
        ("/", "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31"),
        ("//example//", "9a624bd73a37c9a373b5312afbebe7a714a789de108f0bdfe846570885f57e84"),
        (
            "/?Param2=value2&Param1=value1",
            "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
        ),
    ] {
        let head = get(uri, "service", hex_value);
        let signature = Signature::from_request(&head).unwrap();
        assert!(signature.matches(&head, b"", SECRET), "{uri}");
        assert!(!signature.matches(&head, b"x", SECRET));
        assert!(!signature.matches(&head, b"", &SECRET[1..]));
        assert!(!signature.matches(&get("/other", "service", hex_value), b"", SECRET));
    }
}

#[test]
fn a_presigned_url_expires_after_x_amz_expires() {
    let presigned = |service: &str| {
        let uri = format!(
            "/?X-Amz-Algorithm={ALGORITHM}&X-Amz-Date=20150830T123600Z&X-Amz-Expires=3600\
             &X-Amz-Credential=AKIDEXAMPLE%2F20150830%2Fus-east-1%2F{service}%2Faws4_request\
             &X-Amz-SignedHeaders=host\
             &X-Amz-Signature=e93c787ed7f371d5c6b165c1b38ede9550f4dce4144713e844b25b7192d3865d"
        );
        let mut head = get(&uri, "", "");
        head.headers.remove("authorization");
        (Signature::from_request(&head).unwrap(), head)
    };
    let (signature, head) = presigned("service");
    assert!(signature.matches(&head, b"", SECRET));
    let is_valid = |s: i64| presigned("sqs").0.check_scope(SIGNED_MS + s * 1_000).is_ok();
    assert_eq!([3_600, 3_601].map(is_valid), [true, false]);
}

#[test]
fn clock_skew_of_fifteen_minutes_is_tolerated() {
    let signature = Signature::from_request(&get("/", "sqs", "")).unwrap();
    let is_valid = |seconds: i64| signature.check_scope(SIGNED_MS + seconds * 1_000).is_ok();
    assert_eq!([-901, -900, 900, 901].map(is_valid), [false, true, true, false]);
}

#[test]
fn a_wrong_service_and_an_unsigned_target_are_rejected() {
    assert!(Signature::from_request(&get("/", "sts", "")).unwrap().check_scope(SIGNED_MS).is_ok());
    let mut head = get("/", "s3", "");
    assert!(Signature::from_request(&head).unwrap().check_scope(SIGNED_MS).is_err());
    head.headers.insert("x-amz-target", "AmazonSQS.DeleteQueue".parse().unwrap());
    assert_eq!(
        Signature::from_request(&head).err().map(|it| it.code),
        Some(Code::IncompleteSignature)
    );
}
