#!/bin/sh
# Cargo's wrapper around rustc for our crates, in the build that the demo and the tests share. The first argument is rustc.
#
# The libraries and the program `andiron` are compiled without clippy, so `make demo` does not wait for it and `make test` reuses them.
# Clippy sees their code when it compiles their unit tests.
set -- "$@" -Dwarnings
case " $* " in
*" --crate-type lib "*) exec "$@" ;;
esac

# An unoptimised program has a million addresses, which the loader would otherwise adjust at each of the tests' thousands of starts.
if [ "$(uname)" = Linux ]; then
    set -- "$@" -Crelocation-model=static
fi

case " $* " in
*" --crate-name andiron "*" --crate-type bin "*) exec "$@" ;;
*) exec clippy-driver "$@" ;;
esac
