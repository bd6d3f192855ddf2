/* Publishing files, and temporary directories. tests/e2e/archive.bats has the directory that cannot be listed. */
#include "lib/base/durable_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/temp_dir.h"
#include "tests/unit/tap.h"

static bool publish(const char *text, int flags, const char *path)
{
    return durable_publish(open("part", flags | O_CREAT | O_EXCL, 0600), slice_str(text), "part",
                           path);
}

static off_t size_of(const char *path)
{
    struct stat st;
    return lstat(path, &st) == 0 ? st.st_size : -1;
}

static void test_files(void)
{
    ok(publish("old", O_WRONLY, "file") && publish("newer", O_WRONLY, "file"),
       "a file is replaced");
    is_i64(size_of("file"), 5, "it has the new contents");
    ok(!publish("x", O_RDONLY, "file") && errno == EBADF, "a failed write is reported");
    ok(size_of("file") == 5 && size_of("part") < 0, "it leaves only the old file");
    ok(!publish("x", O_WRONLY, "missing/file") && errno == ENOENT, "a failed rename is reported");
    is_i64(size_of("part"), -1, "it leaves no temporary file");

    must(symlink("file", "part") == 0);
    ok(!publish("x", O_WRONLY, "file") && errno == EEXIST, "a failed creation is reported");
    ok(size_of("part") > 0, "the file that was in its way stays");
    ok(!durable_rename(AT_FDCWD, "part", "file", false) && errno == EEXIST,
       "a rename replaces nothing unless it may");
    ok(durable_rename(AT_FDCWD, "part", "link", false), "it takes a free name");
}

static void test_directories(void)
{
    struct stat st;
    ok(durable_mkdir_all("a/b//c/") && stat("a/b/c", &st) == 0 && (st.st_mode & 0777) == 0700,
       "missing parents are created");
    ok(durable_mkdir_all("a/b"), "an existing directory is no error there");
    ok(!durable_mkdir("a/b/c", 0700) && errno == EEXIST && size_of("a/b/c") >= 0,
       "a single one must be new, and the existing one stays");
    ok(!durable_mkdir_all("file/a/b") && errno == ENOTDIR, "a file is no parent");
}

static void test_temporary(void)
{
    char path[PATH_MAX], tiny[8];
    struct err err;
    must(temp_dir_make(".", "t-", path, sizeof(path), &err) == 0 && chdir(path) == 0);
    must(durable_mkdir_all("x/y") && publish("x", O_WRONLY, "x/y/z"));
    must(symlink("../a", "outside") == 0 && chdir("..") == 0);
    ok(temp_dir_erase(path, &err) == 0 && size_of(path) < 0, "a tree is erased");
    ok(size_of("a/b/c") >= 0, "a link in it is not followed");
    is_i64(temp_dir_erase(path, &err), 0, "a missing one is no error");
    is_i64(temp_dir_make("missing", "t-", path, sizeof(path), &err), ERR_IO,
           "the parent must exist");
    is_i64(temp_dir_make(".", "t-", tiny, sizeof(tiny), &err), ERR_USAGE, "a path must fit");
}

int main(void)
{
    char top[PATH_MAX];
    const int start = open(".", O_PATH);
    must(temp_dir_make(nullptr, "raftkv-durable-", top, sizeof(top), nullptr) == 0 &&
         chdir(top) == 0);
    test_files();
    test_directories();
    test_temporary();
    must(fchdir(start) == 0 && temp_dir_erase(top, nullptr) == 0);
    close(start);
    return done();
}
