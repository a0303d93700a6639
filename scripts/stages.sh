# What scripts/check and scripts/test share: they run stages, which are functions named stage_*, and end with a summary.
# A failed stage does not stop the later ones, and no test is retried.
# shellcheck shell=bash
# shellcheck source=scripts/common.sh
. "$(dirname "$0")/common.sh"
cd "$(dirname "$0")/.." || exit
GO=${GO:-go}
test_environment
export RAPID_SEED=1 # also for a test that does not use internal/proptest

results=$(mktemp -d -p /tmp)
trap 'rm -rf "$results"' EXIT

# go_list is go list for the whole module, with the module's import paths in the form ./node/ha.
go_list() { "$GO" list "$@" ./... | sed "s|$("$GO" list -m)/|./|g"; }

tested_packages() { go_list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}'; }

# gotest is go test for a stage. make lint includes go vet.
gotest() {
	tool gotestsum --format-hide-empty-pkg --hide-summary=all --jsonfile "$results/$stage.json" --raw-command -- \
		env CGO_ENABLED="$CGO_ENABLED" "$GO" test -json -count=1 -vet=off "$@"
}

run_stage() {
	local stage=$1 start=$SECONDS result=ok counts=""
	say "stage $stage"
	"stage_$stage" || result=FAILED

	if [ -e "$results/$stage.json" ]; then
		counts=$(awk '/"Test":/ { p += /"Action":"pass"/; f += /"Action":"fail"/; s += /"Action":"skip"/ }
			END { printf "%d passed, %d failed, %d skipped", p, f, s }' "$results/$stage.json")
	fi
	record_stage "$stage" "$result" $((SECONDS - start)) "$counts"
}

# record_stage NAME RESULT SECONDS [COUNTS] adds a line to the summary.
record_stage() { printf '  %-12s %-6s %4d s  %s\n' "$@" >>"$results/summary"; }

# replay prints the skipped and failed tests of all stages with their output. Arguments are flags of gotestsum.
replay() { tool gotestsum --format none "$@" --raw-command -- cat "$results"/*.json | sed '/^DONE /d'; }

# print_summary takes the arguments of replay.
print_summary() {
	say "summary"
	replay "$@"
	cat "$results"/*.json | tool gotestsum tool slowest --num 40 |
		awk 'BEGIN { printf "  slowest:" } { printf " %s=%s", $2, $3 } END { print "" }' | fold -s -w 120

	# The logs of a failed test can be long, so its own messages are repeated where a reader looks first.
	replay --hide-summary=skipped | grep -E -A2 '^=== FAIL|_test.go:[0-9]+: ' | grep -vE '^--$|time=|^$' |
		tail -50 | cut -c1-400 || true
	cat "$results/summary"
	echo "  total: $SECONDS s"
}

all_passed() { ! grep -q FAILED "$results/summary"; }
