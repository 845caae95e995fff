#!/bin/sh
# optimise.sh RUSTC ARGUMENT... : optimises the library a little, and leaves the tests as they are. A profile cannot tell them apart.
case " $* " in
    *" --crate-name ombak "*" --crate-type lib "*) exec "$@" -Copt-level=1 -Clto=off -Cdebug-assertions=on ;;
    *) exec "$@" ;;
esac
