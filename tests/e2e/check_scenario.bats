# raftkv-check scenario: runs the scripts of tests/scenarios, and checks what happens when a script's output differs
# from its expected lines, when it is invalid, and when it cannot be read or rewritten.
# shellcheck disable=SC2030,SC2031,SC2154
load helper

scenario() {
    "$RAFTKV_BIN/raftkv-check" scenario "$@"
}

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    cp "$REPO"/tests/scenarios/figure-7.txt .
    # The first line of what the first `deliver to leader` brings about is another one here.
    sed '0,/leader: as pre_candidate: a grants its vote/s//leader: as pre_candidate: a refuses its vote/' \
        figure-7.txt >changed.txt
    changed=$(($(grep -n 'a refuses its vote' changed.txt | cut -d: -f1) - 1))
}

# stderr is one line that begins with the program's name, and names $1; nothing is on stdout.
assert_usage() {
    [ "$status" -eq 2 ] || fail_with "exit status $status"
    [ -z "$output" ] || fail_with "stdout: $output"
    [[ $stderr == raftkv-check:* ]] || fail_with "stderr: $stderr"
    [ "$(wc -l <<<"$stderr")" -eq 1 ] || fail_with "more than a line: $stderr"
    [[ $stderr == *"$1"* ]] || fail_with "does not name '$1': $stderr"
}

@test "every script of tests/scenarios is decided as it says" {
    local file count
    for file in "$REPO"/tests/scenarios/*.txt; do
        run --separate-stderr scenario "$file"
        [ "$status" -eq 0 ] || fail_with "$output" "$stderr"
        [ -z "$stderr" ]
        assert_output --regexp '^1 script, [0-9]+ commands: decided as expected$'
    done
    count=$(find "$REPO/tests/scenarios" -name '*.txt' | wc -l)
    [ "$count" -ge 20 ]
    run scenario "$REPO"/tests/scenarios/*.txt
    assert_success
    assert_output --regexp "^$count scripts, [0-9]+ commands: decided as expected\$"
}

@test "every script is decided as it says with sanitizers and assertions of the libraries, too" {
    run "$RAFTKV_TEST_BIN/raftkv-check" scenario "$REPO"/tests/scenarios/*.txt
    assert_success
}

@test "every script begins with a title and says where the situation is from" {
    local file
    for file in "$REPO"/tests/scenarios/*.txt; do
        run sed -n '1s/^# [^ ].*/title/p; 2s/^#$/line/p; 3s/^# [^ ].*/prose/p' "$file"
        assert_output $'title\nline\nprose' || fail_with "$file"
        sed '/^cluster/,$d' "$file" | grep -qE 'section|Section|issue|Figure|raft-dev|etcd' ||
            fail_with "$file does not say where it is from"
        sed '/^cluster/,$d' "$file" | grep -qE 'What must happen|is not enough' ||
            fail_with "$file does not say what must happen"
    done
}

@test "a changed expectation: exit status 9, and a difference with file and line" {
    run --separate-stderr scenario changed.txt
    assert_equal "$status" 9
    [ -z "$stderr" ]
    assert_line --index 0 '--- changed.txt'
    assert_line --index 2 "@@ changed.txt:$changed: deliver to leader"
    assert_line --index 3 '-   leader: as pre_candidate: a refuses its vote'
    assert_line --index 4 '+   leader: as pre_candidate: a grants its vote'
    assert_line --index 5 '    leader: as pre_candidate: b grants its vote'
    [ "$(grep -c '^@@' <<<"$output")" -eq 1 ]
}

@test "among several scripts the one that differs is shown, and the others are still run" {
    run scenario changed.txt figure-7.txt
    assert_equal "$status" 9
    [ "$(grep -c '^+++' <<<"$output")" -eq 1 ]
    run scenario figure-7.txt changed.txt
    assert_equal "$status" 9
    run --separate-stderr scenario missing.txt changed.txt
    assert_equal "$status" 2
    assert_line "@@ changed.txt:$changed: deliver to leader"
    [[ $stderr == *missing.txt* ]]
}

@test "--rewrite puts the decisions back byte for byte, and leaves mode and good files alone" {
    local before
    chmod 640 changed.txt
    run --separate-stderr scenario --rewrite changed.txt figure-7.txt
    assert_success
    assert_output 'changed.txt: rewritten, 1 difference'
    cmp changed.txt "$REPO/tests/scenarios/figure-7.txt"
    assert_equal "$(stat -c %a changed.txt)" 640
    assert_equal "$(echo changed.txt* figure-7.txt*)" 'changed.txt figure-7.txt'
    cp "$REPO"/tests/scenarios/figure-7.txt link-target
    sed -i '/^ /d' link-target
    ln -s link-target linked.txt
    run scenario --rewrite linked.txt
    assert_success
    [ -L linked.txt ]
    cmp link-target "$REPO/tests/scenarios/figure-7.txt"
    before=$(stat -c %i,%y figure-7.txt)
    run scenario --rewrite figure-7.txt
    assert_success
    assert_equal "$(stat -c %i,%y figure-7.txt)" "$before"
}

@test "--rewrite makes any script whole again from its comments and commands" {
    local file name
    for file in "$REPO"/tests/scenarios/*.txt; do
        name=$(basename "$file")
        grep -v '^ ' "$file" >"$name"
        scenario --rewrite "$name"
        cmp "$name" "$file"
    done
}

# A script that says of a log that it is committed, and it is not: other entries are applied.
@test "what does not hold is exit status 9, with file and line, and never rewritten" {
    cat >false.txt <<'END'
cluster a b c
log a terms 1 1 commit 2
log b terms 1 2
log c terms 1 2
crash a
quietly timeout b
quietly deliver all
state
END
    cp false.txt before.txt
    run --separate-stderr scenario --rewrite false.txt
    assert_equal "$status" 9
    [ -z "$stderr" ]
    assert_line 'false.txt:7: BREACH: State Machine Safety: node b applies a different entry at index 2'
    cmp false.txt before.txt
    # As it is when all the rest is as expected.
    scenario -v false.txt | sed '/^--- /,$d' >expected.txt || true
    run scenario expected.txt
    assert_equal "$status" 9
    assert_output --regexp '^expected.txt:7: BREACH: State Machine Safety'
}

@test "-v prints the script with what is decided" {
    grep -v '^ ' figure-7.txt >bare.txt
    run --separate-stderr scenario -v figure-7.txt
    assert_success
    assert_equal "$output" "$(<figure-7.txt)"
    run scenario -v bare.txt
    assert_equal "$status" 9
    assert_line '    leader: as pre_candidate: a grants its vote'
}

@test "a script that is none: exit status 2, and file and line are named" {
    printf 'cluster a b c\n\nfrobnicate a\n' >bad.txt
    run --separate-stderr scenario bad.txt
    assert_usage "bad.txt:3: unknown command 'frobnicate'"
    printf 'cluster a b c\ndeliver a d\n' >bad.txt
    run --separate-stderr scenario --rewrite bad.txt
    assert_usage "bad.txt:2: unknown node 'd'; usage: "
    printf '    a: leads\n' >bad.txt
    run --separate-stderr scenario bad.txt
    assert_usage 'bad.txt:1: an indented line must directly follow a command'
    : >bad.txt
    run --separate-stderr scenario bad.txt
    assert_usage 'bad.txt: the file contains no commands'
    printf 'cluster a\0b\n' >bad.txt
    run --separate-stderr scenario bad.txt
    assert_usage 'bad.txt is not text, because byte 10 is NUL'
    head -c 2000000 /dev/zero | tr '\0' '#' >bad.txt
    run --separate-stderr scenario bad.txt
    assert_usage 'bad.txt: the script is larger than the limit of 1048576 bytes'
    head -c 100000 /dev/urandom >bad.txt
    run --separate-stderr scenario bad.txt
    assert_equal "$status" 2
}

@test "a script is read as Windows saved it" {
    sed 's/$/\r/' figure-7.txt | iconv -t UTF-16 >saved.txt
    run scenario saved.txt
    assert_success
    { printf '\xef\xbb\xbf'; cat changed.txt; } >saved.txt
    run scenario --rewrite saved.txt
    assert_success
    cmp saved.txt figure-7.txt
    iconv -t UTF-16LE figure-7.txt >saved.txt
    run --separate-stderr scenario saved.txt
    assert_usage 'saved.txt is not text, because byte 2 is NUL; if it is UTF-16, save it as UTF-8'
}

@test "a file that cannot be read: exit status 2, and it is named" {
    run --separate-stderr scenario missing.txt
    assert_usage 'cannot open missing.txt: No such file or directory'
    run --separate-stderr scenario .
    assert_usage 'cannot read .: Is a directory'
    run --separate-stderr scenario
    assert_usage 'too few arguments; expected [options] FILE…'
    run --separate-stderr scenario --frob figure-7.txt
    assert_usage --frob
}

@test "a file that cannot be rewritten: exit status 2, and it stays as it was" {
    local as program
    be_nobody raftkv-check
    chmod 755 . ..
    mkdir shut
    cp changed.txt shut/
    chmod 444 shut/changed.txt
    chmod 555 shut
    run --separate-stderr "${as[@]}" "$program" scenario --rewrite shut/changed.txt
    assert_usage 'cannot rewrite shut/changed.txt'
    cmp changed.txt shut/changed.txt
    # The file may be written, its folder not.
    chmod 666 shut/changed.txt
    run --separate-stderr "${as[@]}" "$program" scenario --rewrite shut/changed.txt
    assert_usage 'cannot rewrite shut/changed.txt'
    cmp changed.txt shut/changed.txt
    chmod 755 shut
}

@test "an output that cannot be written is no success" {
    to_full() { scenario figure-7.txt >/dev/full; }
    run --separate-stderr to_full
    assert_equal "$status" 70
    [[ $stderr == 'raftkv-check: cannot write the output: '* ]]
}

own_script() {
    printf '%s\n' '# <b>Mine</b>' '#' '# <script>x</script> & ü' 'cluster a b c' 'log c terms 1' 'cut a > c' \
        'timeout a' 'deliver a b' 'deliver b a' 'drop a b' '# The end.' >own.txt
}

@test "--play: Enter runs one command, q quits, c or the end of the input runs the rest" {
    own_script
    run scenario --play own.txt <<<$'\n\nq'
    assert_success
    assert_line --regexp '^    a asks who would vote for it in term 2\. This pre-vote changes no term'
    assert_line --regexp '^    \| a +pre_candidate +1 '
    refute_line 'deliver a b'
    run scenario --play own.txt <<<$'c\nq'
    assert_success
    assert_line '# The end.'
    assert_output "$(scenario --play own.txt </dev/null)"
    assert_output "$(scenario --play - <own.txt)"
}

@test "--play: typed commands change the course, and wrong ones change nothing" {
    own_script
    run scenario --play own.txt <<<'crash b'
    assert_success
    assert_line '    lost: a -> b pre_vote: term 2, log to (1,1)'
    run --separate-stderr scenario --play own.txt <<<$'crash z\ncluster x\nlog a terms 1 2\nquietly'
    assert_success
    assert_output "$(scenario --play own.txt </dev/null)"
    [[ $stderr == *"unknown node 'z'"*'only by the script'*'before anything happens'* ]]
    echo 'cluster a b c' >bare.txt
    run scenario --play bare.txt <<<$'elect b\npropose b x'
    assert_line '    b proposes x as entry 3 of term 2.'
}

@test "--html: arrows from sender to receiver, with what was decided; comments stay text" {
    own_script
    scenario --html "it's.html" own.txt
    HOME=$BATS_TEST_TMPDIR run /usr/bin/python3 -B "$REPO/tests/e2e/scenario_page.py" "$PWD/it's.html"
    assert_success
    assert_line 'title: <b>Mine</b>'
    assert_line "command: raftkv-check scenario --html 'it'\\''s.html' own.txt"
    assert_line 'a -x c pre_vote | lost: term 2, log to (1,1)'
    assert_line --partial 'a -> b pre_vote | term 2, log to (1,1) | b would vote for a. It has not heard from'
    assert_line --partial 'b -> a pre_vote_reply | term 2, granted | a counts a yes from b in its pre-vote.'
    assert_line 'a -x b vote | lost: term 2, log to (1,1)'
    assert_line 'roles: follower follower follower pre-candidate candidate'
    assert_line 'prose: <script>x</script> & ü The end.'
    assert_line 'complaints: 0'
}

@test "--play and --html: every script, with sanitizers; a minute of heartbeats is counted, not drawn" {
    local file files
    printf '%s\n' 'cluster a b c' 'elect a' 'run 60s' >long.txt
    mapfile -t files < <(sample 8 "$REPO"/tests/scenarios/*.txt)
    for file in "${files[@]}" long.txt; do
        "$RAFTKV_TEST_BIN/raftkv-check" scenario --play --html page.html "$file" </dev/null >played
        grep -q 'class="arrow' page.html
        # Every line is shown, except that those about one node are reworded.
        run ! grep -vxFf played <(grep -vE '^    [a-z0-9]+: ' "$file")
        run ! grep -E '^    [a-z0-9]+: (asks who|as [a-z_]+:|leads|follows|append from|commit index)' played
    done
    grep -qE 'Not drawn: 2[0-9]{3} more heartbeats' page.html
}

@test "--play and --html: what cannot be shown is refused, and no file is harmed" {
    local args want
    echo '<p>kept' >page.html
    printf '%s\n' 'cluster a' 'state' 'fly a' >wrong.txt
    while IFS='|' read -r args want; do
        # shellcheck disable=SC2086
        run --separate-stderr scenario $args </dev/null
        assert_usage "$want"
    done <<'END'
--play figure-7.txt changed.txt|--play accepts only one script, but 2 were given
--html page.html --rewrite changed.txt|--html and --rewrite cannot be used together
--html ./changed.txt changed.txt|would overwrite the script
--html wrong.txt changed.txt|would overwrite wrong.txt, which is not an HTML page
--play --html no/page.html changed.txt|cannot write no/page.html
--play --html page.html wrong.txt|wrong.txt:3: unknown command 'fly'
END
    [ "$(cat page.html)" = '<p>kept' ]
    run scenario --html /dev/full changed.txt
    assert_failure 70
}
