use proptest::prelude::*;

use super::Leaf;

fn number(text: &str) -> Leaf {
    Leaf::number(text.to_owned().into()).unwrap()
}

#[test]
fn a_register_without_a_tag_is_typed_only_if_a_released_library_could_have_written_it() {
    for (type_name, texts) in [
        ("number", &["0", "-7", "21.5", "2.0", "1e+20", "1e-07", "1.5e-7", "123456789012345678901234567890"][..]),
        ("null", &["null"]),
        ("list", &["[]", r#"[1,"a b",{"x":[null]}]"#]),
        (
            "string",
            &["", "007", "1.10", "-0", "1e5", "1234e56", "1e+999", "1.", "true", "[1, 2]", "[NaN]", "{}", "1\n"],
        ),
    ] {
        for text in texts {
            assert_eq!(Leaf::of_register(Some(&(*text).into()), None).type_name(), type_name, "{text}");
        }
    }
}

#[test]
fn terms_sort_as_their_values_do() {
    let numbers =
        ["-1e300", "-10", "-9.5", "-0.001", "0", "1e-300", "0.1", "0.11", "1", "9", "10", "1e300"].map(number);
    let times =
        ["1990-01-01T00:00:00Z", "1990-01-01T00:00:00.000001Z", "1990-01-01T00:00:00.5Z", "1989-12-31T23:30:00-01:00"];
    for values in [&numbers[..], &times.map(|time| Leaf::time(time).unwrap())] {
        assert!(values.array_windows().all(|[one, next]| one.term() < next.term()), "{values:?}");
        assert!(values.iter().all(|value| Leaf::of_term(&value.term()).term() == value.term()));
    }
    assert_eq!([number("100.0").term(), number("-0.0").term()], [number("1e2").term(), number("0").term()]);
}

proptest! {
    #[test]
    fn a_text_keeps_its_type_in_a_register(text in r#"-?[019]{0,3}(\.[01]{0,2})?([eE][-+]?[01]{1,2})?|null|\[[1,"$ ]{0,4}\]"#) {
        let text = bytes::Bytes::from(text);
        for leaf in [Leaf::String(text.clone()), Leaf::Bytes(text.clone())].into_iter().chain(Leaf::number(text)) {
            let register = leaf.to_register().unwrap();
            prop_assert_eq!(Leaf::of_register(Some(&register.text), register.tag), leaf);
        }
    }
}
