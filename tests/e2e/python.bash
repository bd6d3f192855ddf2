# The Python package and libraftkv of the release build. $PYTHON names another interpreter than Debian's.
export PYTHON=${PYTHON:-/usr/bin/python3} PYTHONPATH=$REPO/build/python PYTHONDONTWRITEBYTECODE=1

needs_release_build() {
    [ "$RAFTKV_BIN" = "$REPO/build/bin" ] || skip "another build is under test"
}
