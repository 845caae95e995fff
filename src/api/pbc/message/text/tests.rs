use super::*;
use MapOpLayout::{Preview, Released};

const ADDS: &str = r#"op { map_op { adds { name: "a" type: MAP } } }"#;

fn mistake(name: &str, text: &str) -> String {
    AnyMessage::parse(name, text, Released).err().unwrap().to_string()
}

fn short(name: &str, text: &str) -> String {
    let message = AnyMessage::parse(name, text, Released).unwrap();
    shortened(message.code.number(), &message.payload(), Released)
}

#[test]
fn every_code_has_a_message_in_both_layouts() {
    for code in Code::ALL {
        assert!(descriptor(*code, Released).is_some() && descriptor(*code, Preview).is_some(), "{code:?}");
    }
}

#[test]
fn a_mistake_has_its_position_and_the_nearest_name() {
    for (name, text, told) in [
        ("999", "", "no message has the code 999"),
        ("MapOp", "", "only a part of other messages"),
        ("DtUpdateRq", "", "the nearest name is DtUpdateReq"),
        (
            "DtFetchReq",
            "key: 'é' buckt: 'b'",
            "column 10: field 'buckt' not found for message 'DtFetchReq'; the nearest name is bucket",
        ),
        (
            "DtUpdateReq",
            "op { map_op {\n removes { type: countr } } }",
            "line 2, column 18: value 'countr' was not found for enum 'MapField.MapFieldType'; the nearest name is COUNTER",
        ),
        ("DtUpdateReq", ADDS, "only the preview layout has it"),
        ("DtUpdateReq", "op {", "column 5: expected"),
        ("RpbPingReq", "a: 1", "column 1: field 'a' not found"),
    ] {
        assert!(mistake(name, text).contains(told), "{}", mistake(name, text));
    }
}

#[test]
fn a_deep_text_is_refused_but_brackets_in_strings_and_comments_do_not_count() {
    let deep = format!("op {{ {}", "map_op { updates < ".repeat(100_000));
    assert!(mistake("DtUpdateReq", &deep).contains("more than 500 messages are nested"));
    let brackets = "{".repeat(1000);
    assert!(AnyMessage::parse("DtFetchReq", &format!("key: '\\'{brackets}' # {brackets}"), Released).is_ok());
}

#[test]
fn any_bytes_are_printed_so_that_they_can_be_pasted() {
    let payload = DtUpdateReq { context: Some((0..=255).chain(*b"\\'").collect()), ..DtUpdateReq::default() };
    let payload = Bytes::from(payload.encode_to_vec());
    let printed = AnyMessage::decode(82, &payload, Released).unwrap().text();
    let (name, text) = printed.split_once('\n').unwrap();
    assert!(!text.contains('\''), "{text}");
    assert_eq!(AnyMessage::parse(name, text, Released).unwrap().payload(), payload);
}

#[test]
fn a_layout_is_assumed_only_if_the_bytes_do_not_show_it() {
    let read = |text: &str, assumed| {
        let sent = AnyMessage::parse("DtUpdateReq", text, Preview).unwrap();
        (sent.is_ambiguous(), AnyMessage::decode(82, &sent.payload(), assumed).unwrap().text().contains("adds"))
    };
    assert_eq!([read(ADDS, Released), read(ADDS, Preview)], [(true, false), (true, true)]);
    assert_eq!(read(&ADDS.replace("adds", "removes { name: 'b' type: SET } adds"), Released), (false, true));
}

#[test]
fn a_short_request_has_no_password_and_no_long_value() {
    assert_eq!(short("RpbAuthReq", "user: 'ann' password: 'secret'"), r#"user:"ann""#);
    let put = short("RpbPutReq", &format!("content {{ value: '{}' }} w: 2", "x".repeat(100_000)));
    assert_eq!(put, format!(r#"content{{value:"{}... (100000 bytes)"}},w:2"#, "x".repeat(100)));
    let unknown = b"\x78\x01".repeat(3000);
    for payload in [unknown.clone(), [b"\x7b", &unknown[..], b"\x7c"].concat()] {
        assert!(shortened(1, &payload.into(), Released).contains("not all shown"));
    }
    let large = format!("key: 'k' op {{ set_op {{ {} }} }}", "adds: 'x' ".repeat(3_000));
    let large = AnyMessage::parse("82", &large, Released).unwrap().payload();
    assert_eq!(shortened(82, &large, Released), r#"key:"k" ... (9009 bytes, not all shown)"#);
}
