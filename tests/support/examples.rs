//! The examples in a document, which are its fenced blocks.

use std::fs;
use std::path::Path;
use std::process::Output;

use crate::support::text;

#[derive(Clone)]
pub struct Block {
    pub language: String,
    pub text: String,
    /// The output that the document shows, if any.
    pub output: Option<String>,
}

/// The fenced blocks of a document.
pub fn blocks(document: &Path) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let content = fs::read_to_string(document).unwrap();
    let mut lines = content.lines();
    while let Some(line) = lines.next() {
        let Some(language) = line.strip_prefix("```") else { continue };
        let text: String = lines.by_ref().take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect();
        match blocks.last_mut().filter(|_| language == "text") {
            Some(before) => before.output = Some(text),
            None => blocks.push(Block { language: language.to_owned(), text, output: None }),
        }
    }
    blocks
}

#[track_caller]
pub fn expect_output(document: &Path, block: &Block, output: &Output) {
    let Block { text: example, output: expected, .. } = block;
    assert!(output.status.success(), "{}:\n{example}\n{output:?}", document.display());
    if let Some(expected) = expected {
        assert_eq!(&text(&output.stdout), expected, "{}:\n{example}", document.display());
    }
}
