# fish completion for RaftKV, installed under the name of each program. The programs compute the candidates.

function __raftkv_complete
    set -l words (commandline -opc)
    set -l token (commandline -ct)
    set -l typed (string unescape -- "$token")
    set -l program (string replace -r '^~/' "$HOME/" -- $words[1])
    set -l answer ($program __complete $words[2..] "$typed" 2>/dev/null)
    switch "$answer[1]"
        case files
            complete -C "__raftkv_takes_files $token"
        case directories
            complete -C "__raftkv_takes_files $token" | string match -- '*/'
        case words
            # Omit candidates with a leading tilde, which fish would insert unquoted.
            string match -v -- '~*' $answer[2..]
    end
end

complete -c (status basename | string replace .fish '') -f -a '(__raftkv_complete)'
