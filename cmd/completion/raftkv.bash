# bash completion for RaftKV. The programs compute the candidates; this script unquotes the command
# line for them and quotes their results.

# Splits $1 into `words` and leaves the quote that is still open in `quote`. Nothing is expanded or run.
# COMP_WORDS is unsuitable, because it keeps quotes and is split at each = and :.
_raftkv_split() {
    local i char word='' begun=''
    words=() quote=''
    for ((i = 0; i < ${#1}; i++)); do
        char=${1:i:1}
        if [[ $char == "$quote" ]]; then
            quote=''
        elif [[ $char == \\ && (-z $quote || ($quote == \" && ${1:i+1:1} == [\\\"\$\`])) ]]; then
            word+=${1:i+1:1} i=$((i + 1))
        elif [[ -z $quote && $char == [\'\"] ]]; then
            quote=$char
        elif [[ -z $quote && $char == [$' \t\n'] ]]; then
            [[ -z $begun ]] || words+=("$word")
            word='' begun=''
            continue
        else
            word+=$char
        fi
        begun=yes
    done
    words+=("$word")
}

# Escapes `offer` so that it can follow the open `quote`.
_raftkv_quote() {
    local char
    case $quote in
    '') [[ -z $offer ]] || printf -v offer %q "$offer" ;;
    \') offer=${offer//\'/"'\\''"} ;;
    \")
        for char in \\ \" \$ \`; do
            offer=${offer//"$char"/"\\$char"}
        done
        offer=${offer//!/'"\!"'}
        ;;
    esac
    # Readline treats a quote at either end as the opening or closing quote, so double it.
    [[ $offer != "$quote"* ]] || offer=$quote$offer
    [[ $offer != *"$quote" ]] || offer+=$quote
}

_raftkv() {
    local line=${COMP_LINE:0:COMP_POINT} words quote kept answer offer
    _raftkv_split "${line%"$2"}" # readline replaces only $2
    kept=${words[-1]}
    _raftkv_split "$line"
    mapfile -t answer < <("${1/#\~\//"$HOME"/}" __complete "${words[@]:1}" 2>/dev/null)
    COMPREPLY=()
    case ${answer[0]-} in
    files) compopt -o default ;;
    directories) compopt -o dirnames ;;
    esac
    for offer in "${answer[@]:1}"; do
        offer=${offer%%$'\t'*}
        offer=${offer#"$kept"}
        [[ $offer != *= ]] || compopt -o nospace
        _raftkv_quote
        COMPREPLY+=("$offer")
    done
}

complete -F _raftkv raftkv-node raftkv-ctl raftkv-check raftkv-sim raftkv-bench
