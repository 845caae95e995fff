//! Lists of numbered texts in one string. A set of a million members would take several times the memory as a list of
//! strings. The form is itself text, so that it can be nested, and passed to a tokenizer.

/// A number has six bits in each ASCII character. This bit says that more follow.
const MORE: u8 = 0x40;

/// Appends an item to a list.
pub(crate) fn push(list: &mut String, number: usize, text: &str) {
    for mut number in [number, text.len()] {
        while number >= usize::from(MORE) {
            list.push(char::from(MORE | (number as u8 % MORE)));
            number >>= 6;
        }
        list.push(char::from(number as u8));
    }
    list.push_str(text);
}

/// Reads the items of a list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Items<'a>(pub(crate) &'a str);

impl Items<'_> {
    fn number(&mut self) -> Option<usize> {
        let last = self.0.bytes().position(|byte| byte < MORE)?;
        let (digits, rest) = self.0.split_at_checked(last + 1)?;
        self.0 = rest;
        Some(digits.bytes().rfold(0, |number, digit| number << 6 | usize::from(digit % MORE)))
    }
}

impl<'a> Iterator for Items<'a> {
    type Item = (usize, &'a str);

    fn next(&mut self) -> Option<Self::Item> {
        let (number, length) = (self.number()?, self.number()?);
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some((number, text))
    }
}

/// Appends a field with its list of values to a list of fields, unless it has none.
pub(crate) fn push_field(fields: &mut String, name: &str, values: &str) {
    if !values.is_empty() {
        push(fields, 0, name);
        push(fields, 0, values);
    }
}

/// Reads the names and values of a list of fields.
#[derive(Clone, Debug)]
pub(crate) struct Fields<'a>(pub(crate) &'a str);

impl<'a> Iterator for Fields<'a> {
    type Item = (&'a str, Items<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let mut items = Items(self.0);
        let field = (items.next()?.1, Items(items.next()?.1));
        self.0 = items.0;
        Some(field)
    }
}
