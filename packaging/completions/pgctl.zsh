#compdef pgctl
# zsh completion for pgctl, after compinit: source <(pgctl completion zsh)
# The typed line is only ever input to pgctl. See completeCommand in cmd/pgctl/completion.go for the answer.
_pgctl() {
    local program=${${(Q)words[1]}/#\~/$HOME} line="${words[1,CURRENT-1]} $QIPREFIX$PREFIX" ret=1
    local -a answer candidates
    answer=(${(f)"$(print -rn -- "$line" | command $program __complete 2>/dev/null)"})

    candidates=(${answer[2,-1]//:/\\:})
    candidates=(${candidates/$'\t'/:})
    compset -P '*='
    _describe pgctl candidates && ret=0

    case $answer[1] in
    files) _files && ret=0 ;;
    dirs) _files -/ && ret=0 ;;
    esac
    return ret
}

# Loaded from fpath, this file is the body of the function, and must complete at once.
if [[ $funcstack[1] == _pgctl ]]; then
    _pgctl
else
    compdef _pgctl pgctl
fi
