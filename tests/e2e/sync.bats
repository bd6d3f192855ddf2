#!/usr/bin/env bats
# raftkv-ctl sync, dump --to-dir, and the diff by lines.
# shellcheck disable=SC2154,SC2016 # run sets $stderr; the dollars of .env files are literal

load helper
load ctl_jobs
load mirror
load shard
load page_commands

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    mkdir plans
    start_cluster 1
    RAFTKV_ENDPOINTS=$(endpoints)
    export RAFTKV_ENDPOINTS RAFTKV_TIMEOUT=30s TMPDIR=$PWD/plans PATH=$RAFTKV_BIN:$PATH
}

normalized() { tr -s ' \t\n' ' ' <"$1" | sed 's/^ //; s/ $//'; }
expected_status() { echo 0; }
keys() { raftkv-ctl dump "$1" | jq -cs 'from_entries'; }
save() { mkdir -p "$(dirname "$1")" && printf %b "$2" >"$1"; }

refused() { # FILE CONTENTS MESSAGE [OPTION…]
    save "$1" "$2"
    run -2 raftkv-ctl sync "$1" p/ --yes "${@:4}"
    assert_output --partial "$3"
}

# bats test_tags=quick
@test "the commands of raftkv-sync(7) print what the page shows" {
    raftkv-ctl put shop/cfg/db/host db1
    raftkv-ctl put shop/cfg/db/port 5432
    raftkv-ctl put shop/cfg/old-flag on
    run_page raftkv-sync.7 8
    assert_equal "$(keys demo/)" '{"demo/cfg/db/host":"db3","demo/cfg/db/version":"1.10"}'
}

@test "a sync of a folder writes only what differs, keeps exact bytes, and can be undone" {
    save in/a 'one\n'
    save in/db/host '\xef\xbb\xbfdb1\r\n'
    save in/db.bin '\0\xff'
    save in/empty ''
    save in/.git/config secret
    raftkv-ctl put p2/neighbour 1
    run -0 raftkv-ctl sync in p/
    assert_line 'raftkv-ctl: sync: no key begins with "p/" yet'
    assert_line '4 put and 0 deleted, in one atomic write; 0 unchanged'
    before=$(raftkv-ctl dump)
    run -0 raftkv-ctl sync in p/
    assert_output 'no key was written; 4 unchanged'
    run -0 raftkv-ctl sync in p/ --dry-run
    raftkv-ctl dump p/ --to-dir out
    diff -r -x .git in out

    rm -r in/db
    save in/db 'a file now'
    save in/a two
    run -1 --separate-stderr raftkv-ctl sync in p/ --dry-run --keys-only
    assert_output $'overwrite\tp/a\ncreate\tp/db\ndelete\tp/db/host'
    run -1 --separate-stderr raftkv-ctl sync in p/ --dry-run -o json
    assert_line '{"action":"overwrite","key":"p/a","from":"one\n","to":"two"}'
    run -2 raftkv-ctl sync in p/
    assert_output --partial 'give --yes'
    assert_equal "$(raftkv-ctl dump)" "$before"
    run -0 --separate-stderr raftkv-ctl sync in p/ --yes -o json
    assert_equal "$(jq -c '[.put, .deleted, .unchanged, .skipped, .atomic]' <<<"$output")" '[2,1,2,0,true]'
    eval "${stderr_lines[-1]}"
    raftkv-ctl sync out p/ --dry-run
    assert_equal "$(raftkv-ctl get p2/neighbour)" 1
    assert_equal "$(ls plans)" ''
}

@test "a wrong prefix, or a source that is empty or incomplete, changes nothing" {
    raftkv-ctl put p/a 1
    raftkv-ctl put p/sub/b 2
    before=$(raftkv-ctl dump)
    save in/x 1
    for prefix in '' / p; do run -2 raftkv-ctl sync in "$prefix" --yes; done
    assert_output --partial 'must end with a slash'
    run -2 raftkv-ctl sync in p/
    assert_output --partial 'is that the right prefix?'
    for pair in 'p/ p/' 'p/ p/sub/' 'p/sub/ p/'; do
        run -2 raftkv-ctl sync --yes --from-prefix "${pair% *}" "${pair#* }"
        assert_output --partial overlap
    done
    run -2 raftkv-ctl sync --from-prefix typo/ p/ --yes
    run -2 raftkv-ctl sync missing p/ --dry-run
    save dots/.keep ''
    ln -s ../in/x dots/link
    run -2 raftkv-ctl sync dots p/ --yes
    assert_output --partial 'no files, apart from any dot files and links'
    truncate -s 17M in/large
    run -7 raftkv-ctl sync in p/ --yes
    rm in/large
    refused cut.jsonl "$(head -n 1 <<<"$before")\n" 'the dump is cut'
    refused other.jsonl '{"key":"q/a","value":"1"}' 'does not begin with "p/"'
    refused export.json '{"header":{"revision":5}}' 'this dump has no keys'
    refused names.json '{"kvs":[{"key":"cC9h","create_revision":1,"mod_revision":1}]}' 'no values'
    for name in e.json e.yaml e.env e.jsonl; do refused "$name" '\n' 'no keys'; done
    save in/sub/b 2
    unprivileged=()
    [ "$EUID" != 0 ] || unprivileged=(setpriv '--bounding-set=-dac_override,-dac_read_search' --inh-caps=-all)
    for path in in/sub/b in/sub; do
        chmod 0 "$path"
        run -2 "${unprivileged[@]}" raftkv-ctl sync in p/ --yes
        assert_output --partial "cannot read \"${path#in/}\""
        chmod 700 "$path"
    done
    assert_equal "$(raftkv-ctl dump)" "$before"
}

@test "JSON, YAML and .env keep scalars as typed, however the file was saved" {
    save a.json '{\n "db": {"v": 1.10, "on": true},\n "s": "x\\n\\u00e9 #", "e": "", "none": {}\n}\n'
    save a.yaml '---\ndb:\n  v: 1.10 # note\n  on: true\ns: |-\n  x\n  é #\ne: ""\n'
    save a.env '# note\nexport db/v=1.10 # note\n\ndb/on = true \ns="x\né #"\ne=\n'
    raftkv-ctl sync a.json p/
    assert_equal "$(keys p/)" '{"p/db/on":"true","p/db/v":"1.10","p/e":"","p/s":"x\né #"}'
    for type in json yaml env; do
        sed 's/$/\r/' "a.$type" | iconv -f UTF-8 -t UTF-16 >"b.$type"
        raftkv-ctl sync "b.$type" p/ --dry-run
        raftkv-ctl sync - p/ --dry-run --format "$type" <"a.$type"
    done
    save .env.test "A='\$x \\\\n'\nB=\"\\\\\$y\\\\t\\\\q\"\nC=a#b=c\n"
    raftkv-ctl sync .env.test q/
    assert_equal "$(keys q/)" '{"q/A":"$x \\n","q/B":"$y\t\\q","q/C":"a#b=c"}'
    save alias.yml 'a: &x {b: 007}\nc: *x\n'
    raftkv-ctl sync alias.yml r/
    assert_equal "$(keys r/)" '{"r/a/b":"007","r/c/b":"007"}'
}

@test "an ambiguous file is refused with its line" {
    refused a.json '{"a": {"x": 1},\n"a": {"y": 2}}' 'line 2: "a" is already defined in line 1'
    refused a.json '{"a/b": 1,\n"a": {"b": 2}}' 'line 2: "a/b" is already defined'
    refused a.json '{\n"a": [1]}' 'line 2: an array'
    refused a.json '{\n"a": null}' 'line 2: null'
    refused a.json '{"a": 1,\n}' 'line 2: bad JSON'
    refused a.jsonl '{"key":"p/a","value":"1"}\n{"key":"p/a","value":"2"}' 'line 2: "a" is already defined'
    refused a.yaml 'a: 1\na:\n  b: 2' 'line 2: "a" is already defined'
    refused a.yaml 'a: 1\nb:\n' 'line 2: null'
    refused a.yaml 'a:\n- 1' 'line 1: a list'
    refused a.yaml 'a: !secret x' 'line 1: a tag'
    refused a.yaml 'a: 1\n---\nb: 2' 'line 3: the file has a second document'
    refused a.yaml 'a: &x {b: 1}\nc: {<<: *x}' 'line 2: merge keys'
    refused a.yaml "a0: &a0 {}\n$(for i in {1..40}; do echo "a$i: &a$i {l: *a$((i - 1)), r: *a$((i - 1))}"; done)" 'aliases expand'
    refused a.env 'A=1\nA=1' 'line 2: "A" is already defined'
    refused a.env 'A=1\nB="${A}"' 'line 2: variables are not expanded'
    refused a.env 'A="1\nB=2' 'line 1: a quote is not closed'
    refused a.env 'A=1\rB=2' 'line 1: a carriage return'
    refused a.env 'A=1\nB=\xe9' 'line 2: this is not text in UTF-8'
    refused a.conf 'A=1' 'give --format'
    assert_equal "$(keys '')" '{}'
}

@test "a copy of a prefix or a dump leaves keys with a lease alone on both sides" {
    printf '\0\xff' | raftkv-ctl put from/binary -
    raftkv-ctl put from/taken new
    raftkv-ctl put --ttl 1h from/lock 1
    raftkv-ctl put --ttl 1h to/taken old
    raftkv-ctl put --ttl 1h to/registered 1
    run -3 raftkv-ctl sync --from-prefix from/ to/ --yes
    assert_line '1 put and 0 deleted, in one atomic write; 0 unchanged'
    raftkv-ctl dump >all
    run -3 --separate-stderr raftkv-ctl sync all to/ --from-prefix from/ --dry-run --keys-only
    assert_output $'skip\tto/lock\nskip\tto/registered\nskip\tto/taken'
    assert_equal "$(raftkv-ctl get to/taken)" old
    raftkv-ctl dump from/ | jq -c 'select(.key != "from/lock")' >permanent
    raftkv-ctl sync - copy/ --from-prefix from/ <permanent
    assert_equal "$(raftkv-ctl scan --count copy/)" 2
}

@test "a key that changes after the plan is spared, and a large sync says that it is not atomic" {
    raftkv-ctl put p/gone 1
    save a.env 'new=1'
    { wait_until 30 grep -qs 'Type yes' screen && raftkv-ctl put p/gone 2 >/dev/null && echo yes; } |
        SHELL=$BASH script -qfec 'set -m; raftkv-ctl sync a.env p/; echo "status $?"' screen
    grep -q 'status 3' screen
    assert_equal "$(keys p/)" '{"p/gone":"2","p/new":"1"}'
    seq -f 'K%g=v' 2500 >many.env
    run -0 --separate-stderr raftkv-ctl sync many.env p/ --yes
    assert_output '2500 put and 2 deleted, in several writes, so not atomically; 0 unchanged'
    eval "${stderr_lines[-1]}"
    assert_equal "$(keys p/)" '{"p/gone":"2","p/new":"1"}'
}

@test "a large sync prints the way back before it writes" {
    raftkv-ctl put p/K1 old
    seq -f 'K%g=v' 1100 >many.env
    run -0 --separate-stderr raftkv-ctl sync many.env p/ --yes
    assert_regex "${stderr_lines[0]}" 'if it is interrupted'
    assert_regex "${stderr_lines[1]}" ' revert --to [0-9]+ --prefix p/$'
    eval "${stderr_lines[1]}"
    assert_equal "$(keys p/)" '{"p/K1":"old"}'
}

# bats test_tags=full
@test "so does a small one across shards" {
    two_clusters
    move b --start p/m
    at a put p/z old
    save in.env 'a=1\nz=2'
    run -0 --separate-stderr at a sync in.env p/ --yes
    assert_regex "${stderr_lines[0]}" 'if it is interrupted'
    eval "${stderr_lines[1]}"
    assert_equal "$(at a dump p/ | jq -cs from_entries)" '{"p/z":"old"}'
}

@test "completion offers keys after --from-prefix, and files where no key fits" {
    raftkv-ctl put to/a 1
    run -0 raftkv-ctl __complete sync --from-prefix from/ t
    assert_output $'words\nto/a'
    run -0 raftkv-ctl __complete sync --from-prefix from/ ./
    assert_output files
    run -0 raftkv-ctl __complete sync --from-prefix from/ all.jsonl t
    assert_output $'words\nto/a'
    run -0 raftkv-ctl __complete sync t
    assert_output files
}

@test "a sync that skips a link is incomplete" {
    save in/a 1
    ln -s a in/link
    run -3 raftkv-ctl sync in p/
    assert_output --partial '"link" is skipped'
    assert_equal "$(keys p/)" '{"p/a":"1"}'
    run -3 raftkv-ctl sync in p/ --dry-run
}

@test "dump --to-dir writes nothing if a permanent key cannot be a file" {
    raftkv-ctl put p/db v
    for key in p/db/host p/ p/../escape p//abs p/.git/hook p/dir/ "p/$(printf %0256d 0)" "p$(printf '/%d' {1..65})"; do
        raftkv-ctl put "$key" v
        run -2 raftkv-ctl dump p/ --to-dir out --yes
        assert_line --index 0 --regexp "\"${key:0:20}.* cannot be a file, because "
        assert_line --index 1 --regexp 'nothing was written, .* lack 1 of the keys; .* without --to-dir'
        [ ! -e out ]
        raftkv-ctl delete "$key"
    done
    raftkv-ctl load - <<<'{"key":"p/nul\u0000","value":"v"}'
    raftkv-ctl put p/db/host v
    save out/db old
    run -2 raftkv-ctl dump p/ --to-dir out --yes
    assert_output --partial 'lack 2 of the keys'
    assert_equal "$(ls -A out) $(<out/db)" 'db old'
    raftkv-ctl dump p/ >all.jsonl
    raftkv-ctl sync all.jsonl p/ --dry-run
}

@test "keys with a lease, and keys that cannot be files, survive the sync of a folder" {
    for key in p/a $'p/new\nline' p/linked/x; do raftkv-ctl put "$key" v; done
    for key in p/lock p/.lock p/linked; do raftkv-ctl put --ttl 1h "$key" 1; done
    run -3 --separate-stderr raftkv-ctl dump p/ --to-dir out -o json
    assert_output '{"written":3,"unchanged":0,"skipped":3,"surplus":0}'
    assert_equal "$(find out -type f -print0 | sort -z | tr '\0' '\n')" $'out/a\nout/linked/x\nout/new\nline'
    for key in p/ p/../escape p//abs p/.git/hook p/a/b p/dir/ "p/$(printf %0256d 0)"; do raftkv-ctl put "$key" v; done
    raftkv-ctl load - <<<'{"key":"p/nul\u0000","value":"v"}'
    before=$(raftkv-ctl dump | jq -c '[.key, .version]')
    rm -r out/linked
    ln -s elsewhere out/linked
    mkfifo out/pipe
    save out/.git/hook other
    run -3 raftkv-ctl sync out p/ --yes
    assert_line 'no key was written; 2 unchanged'
    assert_equal "$(raftkv-ctl dump | jq -c '[.key, .version]')" "$before"
}

@test "a folder that lacks a file at the end of its dump is no source, nor is a part of it" {
    for key in p/a p/sub/b p/sub/c; do raftkv-ctl put "$key" v; done
    raftkv-ctl dump p/ --to-dir out
    save out/a old
    { wait_until 30 grep -qs 'Type yes' screen && rm out/sub/b && echo yes; } |
        SHELL=$BASH script -qfec 'set -m; raftkv-ctl dump p/ --to-dir out; echo "status $?"' screen
    grep -q 'the folder is incomplete: no file has the name "sub/b"' screen
    grep -q 'status [1-9]' screen
    for part in '' sub/; do
        run -2 raftkv-ctl sync "out/$part" "p/$part" --yes
        assert_output --partial 'repeat that dump'
    done
    raftkv-ctl dump p/ --to-dir out
    raftkv-ctl sync out/sub p/sub/ --dry-run
}

@test "dump --to-dir follows no link, asks before it replaces a file, and deletes none" {
    raftkv-ctl put p/a new
    raftkv-ctl put p/sub/b new
    save outside/b precious
    mkdir out
    for link in sub:../outside a:../outside/b; do
        ln -s "${link#*:}" "out/${link%:*}"
        run -2 raftkv-ctl dump p/ --to-dir out --yes
        assert_output --partial 'nothing was written'
        assert_equal "$(ls -A out)" "${link%:*}"
        rm "out/${link%:*}"
    done
    chmod 640 outside/b
    ln outside/b out/a
    save out/stale 1
    run -2 raftkv-ctl dump p/ --to-dir out
    assert_output --partial 'give --yes'
    run -3 raftkv-ctl dump p/ --to-dir out --yes
    assert_output --partial '"stale" is not a part of the dump'
    assert_equal "$(cat outside/b out/a out/stale) $(stat -c %a out/a)" 'preciousnew1 640'
    run -1 raftkv-ctl dump typo/ --to-dir none
    [ ! -e none ]
}

@test "a folder whose dump was interrupted is no source until the dump is repeated" {
    raftkv-ctl put p/a 1
    raftkv-ctl put p/b "$(printf %05000d 0)"
    run ! bash -c 'ulimit -c 0 -f 1; raftkv-ctl dump p/ --to-dir out'
    assert_equal "$(ls out)" a
    run -2 raftkv-ctl sync out p/ --yes
    assert_output --partial 'repeat that dump'
    raftkv-ctl dump p/ --to-dir out
    assert_equal "$(ls -A out)" $'a\nb'
    raftkv-ctl sync out p/ --dry-run
}

@test "a dry run and diff show text by lines" {
    mkdir in
    seq 20 >in/text
    save in/binary '\0'
    version=$(raftkv-ctl sync in p/ -o json | field .version)
    seq 20 | sed '2d; s/^15$/x\r/' | head -c -1 >in/text
    save in/binary '\0\0'
    expected=$(printf '  %s\n' ' 1' -2 ' 3' ' 4' ' 5' '@@ -12 +11 @@' ' 12' ' 13' ' 14' -15 '+x\x0d' ' 16' ' 17' ' 18' ' 19' \
        -20 +20 '\ no newline at the end')
    run -1 --separate-stderr raftkv-ctl sync in p/ --dry-run
    assert_output $'overwrite\tp/binary\n  (binary, from 1 to 2 bytes)\noverwrite\tp/text\n'"$expected"
    raftkv-ctl sync in p/
    run -1 --separate-stderr raftkv-ctl diff --prefix p/ --from "$version"
    assert_output $'-p/binary\t\\x00\n+p/binary\t\\x00\\x00\n~p/text\n'"$expected"
}
