# RaftKV. `make help` lists the targets.
#
# Sources are found by their place, subfolders included: lib/public is libraftkv.so, the layers that only the checking
# tools and the benchmark use are libcheck.a, the rest of lib is libinternal.a, cmd/raftkv-X is the program of that
# name, and each tests/unit/*.c and tests/tools/*.c a program of its own with tests/support/*.c.
#
# VARIANT says how to build, and where: release (into $(BUILD)), and below it san (address and
# undefined behaviour sanitizers), asan, ubsan, tsan, cov. All but release define RAFTKV_TEST_VFS,
# which a release defines only for its test programs.

BUILD ?= build
JOBS ?= $(shell nproc)
PREFIX ?= /usr/local
BENCH_TIME ?= 10s

.DELETE_ON_ERROR:
.SUFFIXES:

goals_after_deps := $(filter-out deps,$(MAKECMDGOALS))
ifneq ($(and $(filter deps,$(MAKECMDGOALS)),$(goals_after_deps)),)
# `make deps test`: the rest is asked of a new make, since this one has read pkg-config too early.
.PHONY: deps $(goals_after_deps)
.NOTPARALLEL:
deps:
	@tests/deps.sh $(goals_after_deps)
$(goals_after_deps): deps
	+@$(MAKE) --no-print-directory $@
else

ifeq ($(origin CC),default)
CC := gcc
endif
ifeq ($(origin AR),default)
AR := ar
endif
Q := $(if $(V),,@)

# --- variants
SANITIZE ?=
ifeq ($(SANITIZE),address,undefined)
VARIANT ?= san
else ifeq ($(SANITIZE),address)
VARIANT ?= asan
else ifeq ($(SANITIZE),undefined)
VARIANT ?= ubsan
else ifeq ($(SANITIZE),thread)
VARIANT ?= tsan
endif
VARIANT ?= release

sanitize_san := address,undefined
sanitize_asan := address
sanitize_ubsan := undefined
sanitize_tsan := thread
sanitize_fuzz := address,undefined,fuzzer-no-link
sanitizer := $(sanitize_$(VARIANT))
OUT := $(if $(filter release,$(VARIANT)),$(BUILD),$(BUILD)/$(VARIANT))

# --- flags
# The modules of pkg-config with their least versions, which raftkv-service(7) lists too. The rule for $(OUT)/flags checks them.
least_versions := libcurl=7.87 jansson=2.14 libnghttp2=1.52 libuv=1.34 sqlite3=3.37 libbsd=0.8 libxxhash=0.8 nettle=3.4 \
	libsystemd=209 zlib=1.2.11 libzstd=1.4 openssl=3.0 libcrypt=4.0 yaml-0.1=0.1.7 expat=2.2.5 libisal=2.30 jemalloc=5.0
# Argon2 reports no version unless its packager has set one.
modules := libargon2 $(filter-out libisal jemalloc,$(foreach module,$(least_versions),$(firstword $(subst =, ,$(module)))))
# A later compiler's new warning must not stop a user's build, so only WERROR=1 makes warnings errors.
WARNINGS := -Wall -Wextra $(if $(WERROR),-Werror) -Wconversion -Wshadow -Wstrict-prototypes -Wmissing-prototypes \
	-Wvla -Wformat=2 -Wno-format-zero-length -Wcast-qual
# Backtraces and profiles need only the lines, which compile faster; EXTRA_CFLAGS=-g2 for a debugger.
CFLAGS ?= -O2 -g1
# The builder or the compiler may have chosen a level already.
builder_flags := $(CPPFLAGS) $(CFLAGS) $(EXTRA_CFLAGS)
macros := $(shell $(CC) $(builder_flags) -dM -E - </dev/null 2>&1 || true)
fortified := $(findstring _FORTIFY_SOURCE,$(builder_flags) $(macros))
clang := $(filter __clang__,$(macros))
# Much of the code names its constants by enumerations. Lint applies these two warnings of clang to new files.
WARNINGS += $(if $(clang),-Wno-enum-enum-conversion -Wno-enum-float-conversion)
cflags_variant_release := $(if $(fortified),,-D_FORTIFY_SOURCE=2) -fno-plt
# gcc clears and copies structs with `rep stos` and `rep movs`, which take longer to begin than most
# of ours to write: an eighth of the simulator's time. libc's functions do not.
ifeq ($(VARIANT)$(clang) $(filter __x86_64__,$(macros)),release __x86_64__)
cflags_variant_release += -mmemset-strategy=libcall:-1:noalign -mmemcpy-strategy=libcall:-1:noalign
endif
cflags_variant_cov := -O0 --coverage -DRAFTKV_TEST_VFS
cflags_variant_sanitize := -O1 -g1 -fsanitize=$(sanitizer) -fno-sanitize-recover=all \
	-fno-omit-frame-pointer -DRAFTKV_TEST_VFS \
	$(if $(clang),,-Wno-maybe-uninitialized -fno-var-tracking)
cflags_variant := $(if $(sanitizer),$(cflags_variant_sanitize),$(cflags_variant_$(VARIANT)))
# Ubuntu and others build every package with -flto. raftkv-sim renames and replaces symbols in the objects of the other
# programs, which is possible only in machine code.
ifneq ($(filter -flto%,$(builder_flags)),)
cflags_variant += -fno-lto
endif
# The console embeds CodeMirror 5 from the folder "codemirror" of this directory.
JAVASCRIPT_DIR ?= /usr/share/javascript
DEFINES := -D_GNU_SOURCE -I. --embed-dir=$(JAVASCRIPT_DIR)
PKG_CFLAGS := $(shell pkg-config --cflags $(modules) 2>/dev/null)
PKG_LIBS := $(shell pkg-config --libs $(modules) 2>/dev/null)
# An initializer must clear the whole of a union, and all padding, or stale bytes could reach a file or a peer. clang
# always does so.
language := -std=c23 $(if $(clang),,-fzero-init-padding-bits=all)
ALL_CFLAGS = $(language) $(DEFINES) $(WARNINGS) -fPIE -fstack-protector-strong $(PKG_CFLAGS) \
	$(CPPFLAGS) $(CFLAGS) $(cflags_variant) $(EXTRA_CFLAGS)
# gold links the many test programs in half the time. Not every binutils has it, and clang keeps its default.
fast_linker := $(if $(clang),,$(if $(shell command -v ld.gold),-fuse-ld=gold))
ALL_LDFLAGS = -pie -Wl,-z,relro,-z,now,-z,noexecstack -Wl,--as-needed $(LDFLAGS) \
	$(if $(sanitizer),-fsanitize=$(sanitizer) $(fast_linker)) $(if $(filter cov,$(VARIANT)),--coverage)
# jemalloc, except under sanitizers that have an allocator of their own. One loop iteration allocates and frees
# more requests than glibc's caches hold.
allocator := $(if $(filter release ubsan cov,$(VARIANT)),-ljemalloc)
LIBS = $(allocator) $(PKG_LIBS) -lisal -lwslay -lpthread -lm

# --- what there is
files_below = $(sort $(shell find $(1) -name '$(2)' ! -name '.*'))
public_sources := $(sort $(wildcard lib/public/*.c))
sim_sources := $(call files_below,lib/check/os lib/check/nodes,*.c)
lib_sources := $(filter-out $(public_sources) $(sim_sources),$(call files_below,lib,*.c))
check_sources := $(filter lib/check/% lib/bench/%,$(lib_sources))
internal_sources := $(filter-out $(check_sources),$(lib_sources))
cmd_sources := $(call files_below,cmd,*.c)
support_sources := $(sort $(wildcard tests/support/*.c))
unit_sources := $(sort $(wildcard tests/unit/*.c))
tool_sources := $(sort $(wildcard tests/tools/*.c))
fuzz_sources := $(sort $(wildcard tests/fuzz/*.c))
library_test_sources := $(sort $(wildcard tests/library/*.c))
headers := $(call files_below,lib cmd tests,*.h)
sources := $(lib_sources) $(cmd_sources) $(support_sources) $(unit_sources) $(tool_sources) \
	$(fuzz_sources) $(public_sources) $(sim_sources) $(library_test_sources)
programs := $(notdir $(sort $(wildcard cmd/raftkv-*)))
man_pages := $(patsubst %.md,$(BUILD)/%,$(wildcard man/*.[137].md))
version = $(shell sed -n 's/.*RAFTKV_VERSION "\(.*\)"/\1/p' lib/base/version.h)

internal_archive := $(OUT)/lib/libinternal.a
check_archive := $(OUT)/lib/libcheck.a
archives := $(check_archive) $(internal_archive)
test_archive := $(OUT)/lib/libtest.a
# The release's test programs link these files, compiled with RAFTKV_TEST_VFS, in place of those in libinternal.a.
test_vfs_objects := $(patsubst %.c,$(OUT)/obj/%.test.o,$(wildcard lib/store/fault/*.c))
support := $(if $(filter release,$(VARIANT)),$(test_vfs_objects)) $(test_archive)
binaries := $(programs:%=$(OUT)/bin/%)
units := $(unit_sources:%.c=$(OUT)/%)
tools := $(tool_sources:%.c=$(OUT)/%)
# With CHECKERS=release, a variant links the checking tools and the benchmark from the release's objects, which must have
# been built. The simulated system stays instrumented, because it accesses the product's buffers in place of the kernel,
# and so do the files whose code depends on the variant.
ifeq ($(CHECKERS),release)
borrowed_sources := $(shell grep -LE 'RAFTKV_TEST_VFS|__SANITIZE_' $(filter-out lib/check/os/%,$(check_sources) $(sim_sources)))
endif
objects = $(foreach source,$(1),$(if $(filter $(source),$(borrowed_sources)),$(BUILD),$(OUT))/obj/$(source:.c=.o))

submake = $(MAKE) --no-print-directory -Otarget $(if $(findstring jobserver,$(MAKEFLAGS)),,-j$(JOBS))

.PHONY: all man units tools deps demo bench bench-peers bench-matrix bench-wide install uninstall clean format help FORCE
all: $(binaries) $(if $(filter release,$(VARIANT)),man)
man: $(man_pages)
units: $(units)
tools: $(tools)

# --- rules
recorded_flags = '$(subst ','\'',$(CC) $(filter-out -Werror,$(ALL_CFLAGS)) | $(library_cflags) | $(ALL_LDFLAGS) $(LIBS))'
# Every object depends on this file, so a compiler or library that is too old stops the build here. The fuzzers need clang.
$(OUT)/flags: FORCE
	@printf '#if __GNUC__ < 16 && __clang_major__ < 22\n#error\n#endif\n' | $(CC) -E - >/dev/null 2>&1 || { \
		echo "RaftKV needs GCC 16 or later, but $(CC) is $$($(CC) -dumpversion 2>/dev/null || echo missing)." \
			"Name another compiler with CC=, or see man/raftkv-service.7.md for a way to install one." >&2; exit 1; }
	@lacks() { echo "RaftKV needs $$1. See \"The libraries\" in man/raftkv-service.7.md." >&2; status=1; }; status=0; \
	pkg-config --exists '$(subst =, >= ,$(least_versions))' || for module in $(least_versions); do \
		name=$${module%=*} least=$${module#*=}; pkg-config --atleast-version=$$least $$name || \
		lacks "$$name $$least or later, but pkg-config finds $$(pkg-config --modversion $$name 2>/dev/null || echo none)"; \
	done; \
	[ $$status = 1 ] || $(CC) $(PKG_CFLAGS) $(CPPFLAGS) -E -include nghttp2/nghttp2.h - </dev/null | \
		grep -qw nghttp2_option_set_stream_reset_rate_limit || \
		lacks "libnghttp2 1.57 or later, or an earlier one with the fix for CVE-2023-44487"; \
	printf '#include <features.h>\n#if __GLIBC__ * 100 + __GLIBC_MINOR__ < 235\n#error\n#endif\n' | \
		$(CC) $(CPPFLAGS) -E - >/dev/null 2>&1 || lacks "glibc 2.35 or later as its C library"; \
	exit $$status
	@mkdir -p $(@D)
	@printf '%s\n' $(recorded_flags) | cmp -s - $@ || printf '%s\n' $(recorded_flags) >$@

# -Werror changes no object. Each object's warnings are therefore kept beside it, and WERROR=1 compiles again only the
# objects that had some.
define compile
@mkdir -p $(@D)
$(if $(V),,@echo "  CC    $(@:$(OUT)/%=%)")
$(Q)$(CC) $(ALL_CFLAGS) $(1) $(if $(MAKE_TERMERR),-fdiagnostics-color) -MMD -MP -c -o $@ $< 2>$@.warnings; \
	status=$$?; [ ! -s $@.warnings ] || cat $@.warnings >&2; exit $$status
endef
ifneq ($(and $(WERROR),$(wildcard $(OUT)/obj)),)
$(basename $(shell find $(OUT)/obj -name '*.warnings' -size +0)): FORCE
endif

$(OUT)/obj/%.o: %.c $(OUT)/flags
	$(call compile,$(if $(filter $(library_layers:%=lib/%/%),$<),$(library_cflags)))
$(OUT)/obj/%.test.o: %.c $(OUT)/flags
	$(call compile,-DRAFTKV_TEST_VFS)
# A unit test spends its time in the product's code, so optimising the test itself would cost more than it saves.
$(OUT)/obj/tests/%.o: tests/%.c $(OUT)/flags
	$(call compile,-DRAFTKV_TEST_VFS $(if $(filter tests/unit/%,$<),-O0 -U_FORTIFY_SOURCE))

# The list of members is a prerequisite: a source that goes away must leave the archive.
$(OUT)/lib/%.members: FORCE
	@mkdir -p $(@D)
	@echo '$(members)' | cmp -s - $@ || echo '$(members)' >$@
$(OUT)/lib/libinternal.members: members = $(internal_sources)
$(OUT)/lib/libcheck.members: members = $(call objects,$(check_sources))
$(OUT)/lib/libtest.members: members = $(support_sources)

$(internal_archive): $(call objects,$(internal_sources)) $(OUT)/lib/libinternal.members
$(check_archive): $(call objects,$(check_sources)) $(OUT)/lib/libcheck.members
$(test_archive): $(call objects,$(support_sources)) $(OUT)/lib/libtest.members
$(archives) $(test_archive):
	$(if $(V),,@echo "  AR    $(@:$(OUT)/%=%)")
	$(Q)rm -f $@ && $(AR) rcs $@ $(filter %.o,$^)

link = @mkdir -p $(@D); $(if $(V),,echo "  LINK  $(@:$(OUT)/%=%)";)
define program_rule
$(OUT)/bin/$(1): $(call objects,$(filter cmd/$(1)/%,$(cmd_sources))) \
		$(if $(filter raftkv-check raftkv-bench,$(1)),$(check_archive)) $(internal_archive) $(OUT)/flags
	$$(link)
	$$(Q)$$(CC) $$(ALL_CFLAGS) $$(ALL_LDFLAGS) -o $$@ $$(filter %.o,$$^) $$(filter %.a,$$^) $$(LIBS)
endef
$(foreach program,$(filter-out raftkv-ctl raftkv-sim,$(programs)),$(eval $(call program_rule,$(program))))
include cmd/raftkv-ctl/ctl.mk
include cmd/raftkv-sim/sim.mk

# The program that `make sim` runs. With gcc it is a profile-guided build.
ifeq ($(VARIANT)$(clang),release)
simulator := $(OUT)/trained/raftkv-check
include cmd/raftkv-check/trained.mk
else
simulator := $(OUT)/bin/raftkv-check
endif

$(units) $(filter-out %/http-send %/library-load,$(tools)): $(OUT)/%: $(OUT)/obj/%.o $(support) $(archives) $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) $(fast_linker) -o $@ $(filter %.o %.a,$^) $(LIBS)

# This test replaces functions as raftkv-sim does.
$(OUT)/tests/unit/member_heal: private LIBS += $(patsubst %,-Xlinker --wrap=%,$(call wrapped_by,tests/unit/member_rig.h))

# The end-to-end tests start this client thousands of times, so no variant adds its instrumentation or libraries.
$(OUT)/tests/tools/http-send: tests/tools/http-send.c $(OUT)/flags
	$(link)
	$(Q)$(CC) $(language) $(DEFINES) $(WARNINGS) -O2 -o $@ $<

# The HTTP server's test with only the layers that it needs, for a short run under ThreadSanitizer.
$(OUT)/races: $(call objects,tests/unit/net_server.c tests/support/http.c tests/support/tap.c \
		$(wildcard lib/base/*.c lib/net/connection*.c lib/net/tls/tls*.c) \
		$(patsubst %,lib/net/%.c,cert_recheck intake io_threads listener loop names resolver transfer url $(addprefix http/http_,connection parse request response server)))
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -o $@ $^ $(LIBS)

$(BUILD)/man/%: man/%.md man/roff.sh lib/base/version.h
	@mkdir -p $(@D)
	$(if $(V),,@echo "  MAN   man/$*")
	$(Q)man/roff.sh $< $(version) >$@

-include $(patsubst %.c,$(OUT)/obj/%.d,$(sources)) $(test_vfs_objects:.o=.d)

# --- dependencies, demo
deps:
	@tests/deps.sh test

demo:
	+@$(MAKE) --no-print-directory -j$(JOBS) $(OUT)/bin/raftkv-node $(OUT)/bin/raftkv-ctl
	@RAFTKV_BIN=$(abspath $(BUILD))/bin examples/demo.sh

# --- benchmarks
bench:
	+@$(submake) all
	@RAFTKV_BIN=$(BUILD)/bin tests/measure/bench.sh $(BUILD)/bench $(BENCH_TIME)

bench-peers:
	+@$(submake) all tools
	@tests/compat/debian13_unpack.sh $(BUILD)/etcd-3.5 etcd-server || echo 'bench-peers: no etcd 3.5 from Debian 13' >&2
	@PATH="$(abspath $(BUILD))/etcd-3.5/root/usr/bin:$$PATH:$(CURDIR)/build/redis/usr/bin" RAFTKV_BIN=$(BUILD)/bin \
		RESULTS=$(BUILD)/bench/peers.jsonl tests/measure/bench_peers.sh

bench-wide:
	+@$(submake) all tools
	@tests/compat/debian13_unpack.sh $(BUILD)/etcd-3.5 etcd-server
	@PATH="$(abspath $(BUILD))/etcd-3.5/root/usr/bin:$$PATH:$(CURDIR)/build/redis/usr/bin" \
		RAFTKV_BIN=$(or $(RAFTKV_BIN),$(BUILD)/bin) RAFTKV_TEST_TOOLS=$(BUILD)/tests/tools /usr/bin/python3 -B tests/measure/wide/main.py

bench-matrix:
	+@$(submake) $(if $(RAFTKV_BIN),,all) $(BUILD)/tests/tools/slow-disk
	@tests/compat/debian13_unpack.sh $(BUILD)/etcd-3.5 etcd-server
	@PATH="$(abspath $(BUILD))/etcd-3.5/root/usr/bin:$$PATH" RAFTKV_BIN=$(or $(RAFTKV_BIN),$(BUILD)/bin) \
		RAFTKV_TEST_TOOLS=$(BUILD)/tests/tools tests/measure/bench_matrix.sh

include tests/suite.mk
include tests/tiers.mk
include lib/public/library.mk
include lib/public/python/python.mk
include tests/lint/lint.mk
-include tests/fuzz/fuzz.mk
include tests/museum/museum.mk
include tests/mutants/mutants.mk
include cmd/install.mk
include lib/api_grpc/descriptors.mk

# --- the rest
format:
	clang-format-22 -i $(sources) $(headers) $(wildcard examples/*.c)

clean:
	rm -rf $(BUILD)

help:
	@echo 'make [all]        programs into $(BUILD)/bin, libraftkv into $(BUILD)/lib, its Python package into $(BUILD)/python, man pages into $(BUILD)/man'
	@echo 'make deps GOAL    install with apt-get what that goal needs, and make it; alone: what make test needs'
	@echo 'make demo         the tour on three nodes'
	@echo 'make test         the first tier: unit tests, simulations, real nodes; SUBJECT="shard lease" for some'
	@echo 'make test-ci      what .ci/run adds besides lint: sanitizers, conversions from etcd 3.5, the other end-to-end tests'
	@echo 'make test-changed the tests that concern the changes since SINCE, by default the upstream branch'
	@echo 'make test-all     the longest tests; continues where it stopped; BUDGET=60m, or PARTS="clang museum-*" for some'
	@echo 'make steady       the end-to-end tests that a change has touched, ROUNDS=20 times beside a load'
	@echo 'make sim          the simulator for SIM_TIME=60s, in a profile-guided build of its own'
	@echo 'make bench        raftkv-bench on one node and three, BENCH_TIME=10s each; figures in $(BUILD)/bench'
	@echo 'make bench-peers  RaftKV, etcd 3.5 and Redis in turn (ROUNDS=3), then the load of Kubernetes (PODS=150000)'
	@echo 'make bench-wide   each feature through each interface, beside etcd and Redis; SEED, KEYS=200000, ROWS=PATTERN'
	@echo 'make bench-matrix RaftKV and etcd 3.5 on slow disks and long links; SYNCS="2 200" DELAYS=0 VALUES=100 for some cells'
	@echo 'make bench-bounds the durations of failovers, refusals and the demo against their bounds; needs an idle machine'
	@echo 'make soak N=10    rounds of the random tests with new seeds, or from SEED'
	@echo 'make fuzz         libFuzzer, FUZZ_SECONDS=10 each'
	@echo 'make museum       known bugs put back one by one, and caught; BUGS="18 54" for some'
	@echo 'make mutants      the share of MUTANTS=60 random bugs, drawn from SEED=1, that simulation finds in SECONDS=60 each; TESTS=1'
	@echo 'make nodes-coverage  the share of the lines of the deciding layers that simulated nodes execute in TIME=10m'
	@echo 'make lint         layers, tiers and tables, and the linters on changed files; writes tests/lint/passed; needs Debian 12'
	@echo 'make lint-all     the same on every file, whatever that record says'
	@echo 'make asan|ubsan|tsan|cov   all tests with that instrumentation; totals in $(BUILD)/reports'
	@echo 'make install      PREFIX=$(PREFIX) LIBDIR=$(LIBDIR) PYTHONDIR=$(PYTHONDIR) DESTDIR=$(DESTDIR); make uninstall takes it back'
	@echo 'make format       clang-format -i on every source'
	@echo 'make clean        remove $(BUILD)'
	@echo 'Variables: BUILD CC CPPFLAGS CFLAGS LDFLAGS JAVASCRIPT_DIR JOBS V=1 WERROR=1 SANITIZE=address,undefined|thread|…'

endif
