# The story that the bug museum tells, in a museum of one bug whose program is a shell script.
load helper

setup() {
    cd "$BATS_TEST_TMPDIR" || return
    mkdir -p lib cmd examples man tests/museum
    cp "$REPO/tests/museum/run.sh" tests/museum
    printf '01\tToo few votes\n' >tests/museum/classes.tsv
    touch tests/museum/absent.tsv
    printf '# Two stand for election.\ncluster 3\n# Later.\n' >tests/split.txt
    printf 'build/bin/raftkv-check: cmd/check\n\tinstall -D $< $@\n' >Makefile
    printf '#!/bin/sh\ngrep -q majority lib/rule || { echo two leaders; exit 9; }\n' >cmd/check
    echo majority >lib/rule
    cat >tests/museum/01-votes.patch <<'END'
Bug: 50% of the votes elect.
Origin: RaftKV
Class: 01
Caught-by: scenario tests/split.txt
Expect: two leaders

--- a/lib/rule
+++ b/lib/rule
@@ -1 +1 @@
-majority
+half
END
}

tell() {
    BUGS=${1:-1} BUILD=$PWD/build tests/museum/run.sh
}

@test "museum: the story has the bug, the situation, the change and what the test said" {
    run tell
    assert_success
    assert_output --partial '==== Bug 01: Too few votes

What goes wrong
    50% of the votes elect.

Who had it
    RaftKV

The situation
    Two stand for election.

The change that puts it back (- is right, + is wrong)
    lib/rule
      …
    -majority
    +half

The test "scenario tests/split.txt" holds without the bug. With it: caught.
    two leaders

To step through it without the bug
    raftkv-check scenario --play tests/split.txt

1 of 1 bugs caught'
}

@test "museum: a bug that escapes, does not apply or does not exist is not told as caught" {
    sed -i 's/^+half/+a majority/' tests/museum/01-votes.patch
    run tell
    assert_failure 1
    assert_line --partial 'With it: NOT CAUGHT.'
    echo the majority >lib/rule
    run tell
    assert_failure 1
    assert_line 'It does not apply'
    run tell '1 99'
    assert_failure 1
    assert_output 'museum: no such bug: 99'
}

@test "museum: any violation in the simulator counts, and other tests must name their failure" {
    sed -i 's/^Expect:.*/Expect: a lost write/' tests/museum/01-votes.patch
    sed -i 's/echo two leaders/echo VIOLATED, seed 3: two leaders/' cmd/check
    run tell
    assert_failure 1
    assert_line --partial 'With it: caught by another.'
    sed -i 's/^Caught-by:.*/Caught-by: sim --seeds 1..5/' tests/museum/01-votes.patch
    run tell
    assert_success
    sed -i '/^Expect:/d' tests/museum/01-votes.patch
    run tell
    assert_success
    assert_line '    VIOLATED, seed 3: two leaders'
    sed -i 's/exit 9/exit 1/' cmd/check
    run tell
    assert_failure 1
    assert_line --partial 'With it: exit status 1.'
    sed -i 's/^Caught-by:.*/Caught-by: explore --nodes 3/' tests/museum/01-votes.patch
    run tell
    assert_failure 1
    assert_output "museum: 01-votes: a line 'Caught-by:' lacks its 'Expect:'"
}

@test "museum: of a range of seeds, the one that finds the bug must pass without it" {
    sed -i 's/^Caught-by: .*/Caught-by: sim --seeds 1..9/' tests/museum/01-votes.patch
    cat >cmd/check <<'END'
#!/bin/sh
[ "$3" = 1..9 ] || [ "$3" = 7..7 ] || exit 64
grep -q majority lib/rule || { echo 'VIOLATED, seed 7'; exit 9; }
END
    run -0 tell
    sed -i 's/grep -q majority/grep -q everybody/' cmd/check
    run -1 tell
    assert_output --partial 'fails without the bug'
}
