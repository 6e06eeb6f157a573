# shellcheck shell=bash disable=SC2034
# Where scripts/install-tools puts what Debian does not package. Sourced from the repository's root.

tools=${XDG_CACHE_HOME:-$HOME/.cache}/deedbook
export PATH=$PATH:$tools/bin:${CARGO_HOME:-$HOME/.cargo}/bin:/usr/sbin

minimum_rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)

# The compiler and the targets of scripts/platforms.
cross_rust=1.90
macos=aarch64-apple-darwin
windows=x86_64-pc-windows-msvc
