#!/bin/sh
# The JSON of rustdoc is unstable. If cargo saw this variable, it would build the dependencies again.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Zunstable-options --output-format json --document-hidden-items
