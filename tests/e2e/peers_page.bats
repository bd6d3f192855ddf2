# The page and the summary of `make bench-peers`, made from fixed results.

@test "bench-peers: the page has the right figures, leaves out rounds with stolen CPU time, and escapes text" {
    cd "$BATS_TEST_TMPDIR"
    PYTHONPATH=$BATS_TEST_DIRNAME/../measure python3 -B "$BATS_TEST_DIRNAME/peers_page.py"
}
