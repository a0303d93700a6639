# fish completion for pgctl: pgctl completion fish | source
# The typed line is only ever input to pgctl. See completeCommand in cmd/pgctl/completion.go for the answer.
function __pgctl_candidates
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l program (string replace -r '^~' $HOME -- $words[1])
    set -l quoted (string escape -- $words)

    command -q $program; or return
    set -l answer (printf %s "$quoted $current" | command $program __complete 2>/dev/null)

    set -l option (string match -r -- '^-[^=]*=' "$current")
    string join \n -- "$option"$answer[2..]

    # Fish offers paths for a command that it does not know.
    switch "$answer[1]"
        case files
            complete -C "__pgctl_unknown $current"
        case dirs
            complete -C "__pgctl_unknown $current" | string match -er '/$'
    end
end

complete -c pgctl -f -a '(__pgctl_candidates)'
