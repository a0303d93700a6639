# Functions that the other scripts source.
# shellcheck shell=bash

say() { printf '==> %s\n' "$*" >&2; }

fail() {
	printf 'error: %s\n' "$1" >&2
	shift
	for hint in "$@"; do printf '       %s\n' "$hint" >&2; done
	exit 1
}

# tool runs a development tool at the version pinned in scripts/tools/go.mod. Call it from the repository root.
tool() { CGO_ENABLED=0 "${GO:-go}" tool -modfile=scripts/tools/go.mod "$@"; }

# as_root runs a command as root: directly, or through sudo.
as_root() {
	if [ "$(id -u)" = 0 ]; then
		"$@"
	elif command -v sudo >/dev/null; then
		sudo "$@"
	else
		fail "root is required and sudo is not installed: $*" "Run this command once as root, then retry."
	fi
}

# as_postgres runs a command as the OS user that runs PostgreSQL in tests: postgres for root
# (PostgreSQL refuses root), otherwise the current user.
as_postgres() {
	if [ "$(id -u)" = 0 ]; then
		runuser -u postgres -- "$@"
	else
		"$@"
	fi
}

# apt_install installs Debian packages with progress lines and no questions.
apt_install() {
	command -v apt-get >/dev/null ||
		fail "apt-get not found; cannot install: $*" \
			"Install the equivalent packages with your package manager, then retry."
	say "installing $* (apt-get, as root)"
	as_root env DEBIAN_FRONTEND=noninteractive apt-get -q update >&2
	as_root env DEBIAN_FRONTEND=noninteractive apt-get -q install -y --no-install-recommends \
		-o Dpkg::Use-Pty=0 "$@" >&2
}

# postgres_bins prints the bin directories of the supported PostgreSQL versions that the distribution installed.
postgres_bins() {
	for major in 15 16 17 18; do
		if [ -x "/usr/lib/postgresql/$major/bin/initdb" ] && [ -x "/usr/lib/postgresql/$major/bin/postgres" ]; then
			echo "/usr/lib/postgresql/$major/bin"
		fi
	done
}
