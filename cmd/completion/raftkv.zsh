#compdef raftkv-node raftkv-ctl raftkv-check raftkv-sim raftkv-bench
# zsh completion for RaftKV. The programs compute the candidates.

local -a answer plain explained expl suffix
local offer quote=$compstate[quote]
local typed=${(Q)${:-$quote$PREFIX$quote}}
answer=("${(@f)$(${${(Q)words[1]}/#\~\//$HOME/} __complete "${(@Q)words[2,CURRENT-1]}" "$typed" 2>/dev/null)}")

case $answer[1] in
files) compset -P 1 '--*='; _files ;;
directories) compset -P 1 '--*='; _path_files -/ ;;
words)
    for offer in "${(@)answer[2,-1]}"; do
        if [[ $offer == *$'\t'* ]]; then
            explained+=("${offer/$'\t'/:}")
        else
            plain+=("$offer")
            [[ $offer != *= ]] || suffix=(-S '')
        fi
    done
    _describe argument explained || _wanted values expl value compadd "$suffix[@]" -a plain
    ;;
*) return 1 ;;
esac
