# shellcheck shell=bash disable=SC2034
# Where scripts/install-tools puts what Debian does not package, and what else the scripts share. Sourced from the
# repository's root.

tools=${XDG_CACHE_HOME:-$HOME/.cache}/deedbook
export PATH=$PATH:$tools/bin:${CARGO_HOME:-$HOME/.cargo}/bin:/usr/sbin

minimum_rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)

# The compiler and the targets of scripts/platforms.
cross_rust=1.90
macos=aarch64-apple-darwin
windows=x86_64-pc-windows-msvc

# The released commits, oldest first. One leaves this list only with a release that breaks programs on purpose.
RELEASES=(
    b90ac8f  # 0.1.0
    62aacae  # between 0.1.0 and 0.2.0, without a version of its own
    28f374c  # 0.2.0
    91942a4  # 0.3.0
    5b1de900 # 0.4.0
    cd462000 # 0.5.0
    2fe83f47 # 0.6.0
    47b773ba # 0.7.0
)
