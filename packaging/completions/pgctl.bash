# bash completion for pgctl: source <(pgctl completion bash)
# The typed line is only ever input to pgctl. See completeCommand in cmd/pgctl/completion.go for the answer.
_pgctl() {
    local line=${COMP_LINE:0:COMP_POINT} paths candidate
    # Readline replaces only $2, which begins after a colon.
    local word=${line##*[ =]}
    local kept=${word%"$2"}

    COMPREPLY=()
    {
        read -r paths
        while IFS=$'\t' read -r candidate _; do
            COMPREPLY+=("${candidate#"$kept"}")
        done
    } < <(printf %s "$line" | command "${1/#\~/$HOME}" __complete 2>/dev/null)

    case $paths in
    files) compopt -o default ;;
    dirs) compopt -o dirnames ;;
    esac
}
complete -F _pgctl pgctl
