# RaftKV. `make help` lists the targets.
#
# Sources are found by wildcard: lib/public is libraftkv.so, the rest of lib/*/*.c is libinternal.a, a
# directory cmd/X with C files is the program X,
# each tests/unit/*.c and tests/tools/*.c a program of its own with tests/support/*.c.
#
# VARIANT says how to build, and where: release (into $(BUILD)), and below it san (address and
# undefined behaviour sanitizers: unit tests run here), asan, ubsan, tsan, cov. All but release
# define RAFTKV_TEST_VFS.

BUILD ?= build
JOBS ?= $(shell nproc)
PREFIX ?= /usr/local
N ?= 10
SIM_TIME ?= 60s
BENCH_TIME ?= 10s

.DELETE_ON_ERROR:
.SUFFIXES:

goals_after_deps := $(filter-out deps,$(MAKECMDGOALS))
ifneq ($(and $(filter deps,$(MAKECMDGOALS)),$(goals_after_deps)),)
# `make deps test`: the rest is asked of a new make, since this one has read pkg-config too early.
.PHONY: deps $(goals_after_deps)
.NOTPARALLEL:
deps:
	@tests/deps.sh $(if $(filter-out all demo install,$(goals_after_deps)),all)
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
modules := libcurl jansson libnghttp2 libuv sqlite3 libbsd libxxhash nettle libsystemd zlib openssl libargon2
WARNINGS := -Wall -Wextra -Werror -Wconversion -Wshadow -Wstrict-prototypes -Wmissing-prototypes \
	-Wvla -Wformat=2 -Wno-format-zero-length -Wcast-qual
CFLAGS ?= -O2 -g
cflags_variant_release := -D_FORTIFY_SOURCE=2 -fno-plt
# gcc clears and copies structs with `rep stos` and `rep movs`, which take longer to begin than most
# of ours to write: an eighth of the simulator's time. libc's functions do not.
ifeq ($(VARIANT) $(notdir $(CC)) $(shell uname -m),release gcc x86_64)
cflags_variant_release += -mmemset-strategy=libcall:-1:noalign -mmemcpy-strategy=libcall:-1:noalign
endif
cflags_variant_cov := -O0 --coverage -DRAFTKV_TEST_VFS
# Their reports need only the lines; EXTRA_CFLAGS=-g2 for a debugger.
cflags_variant_sanitize := -O1 -g1 -fsanitize=$(sanitizer) -fno-sanitize-recover=all \
	-fno-omit-frame-pointer -DRAFTKV_TEST_VFS \
	$(if $(findstring clang,$(CC)),,-Wno-maybe-uninitialized -fno-var-tracking)
cflags_variant := $(if $(sanitizer),$(cflags_variant_sanitize),$(cflags_variant_$(VARIANT)))
DEFINES := -D_GNU_SOURCE -I.
PKG_CFLAGS := $(shell pkg-config --cflags $(modules) 2>/dev/null)
PKG_LIBS := $(shell pkg-config --libs $(modules) 2>/dev/null)
ALL_CFLAGS = -std=c11 $(DEFINES) $(WARNINGS) -fPIE -fstack-protector-strong $(PKG_CFLAGS) \
	$(CFLAGS) $(cflags_variant) $(EXTRA_CFLAGS)
# gold links the many test programs in half the time. Not every binutils has it, and clang keeps its default.
fast_linker := $(if $(filter gcc,$(notdir $(CC))),$(if $(shell command -v ld.gold),-fuse-ld=gold))
ALL_LDFLAGS = -pie -Wl,-z,relro,-z,now,-z,noexecstack -Wl,--as-needed $(LDFLAGS) \
	$(if $(sanitizer),-fsanitize=$(sanitizer) $(fast_linker)) $(if $(filter cov,$(VARIANT)),--coverage)
# jemalloc, except under sanitizers that have an allocator of their own. One loop iteration allocates and frees
# more requests than glibc's caches hold.
LIBS := $(if $(filter release ubsan cov,$(VARIANT)),-ljemalloc) $(PKG_LIBS) -lisal -lpthread -lm

# --- what there is. ONLY="base raft" leaves out all but those layers and their unit tests.
ONLY ?=
public_sources := $(sort $(wildcard lib/public/*.c))
lib_sources := $(filter-out $(public_sources),$(sort $(wildcard lib/*/*.c)))
cmd_sources := $(sort $(wildcard cmd/raftkv-*/*.c))
support_sources := $(sort $(wildcard tests/support/*.c))
unit_sources := $(sort $(wildcard tests/unit/*.c))
tool_sources := $(sort $(wildcard tests/tools/*.c))
fuzz_sources := $(sort $(wildcard tests/fuzz/*.c))
library_test_sources := $(sort $(wildcard tests/library/*.c))
headers := $(sort $(wildcard lib/*/*.h cmd/*/*.h tests/*/*.h))
ifneq ($(ONLY),)
lib_sources := $(filter $(ONLY:%=lib/%/%),$(lib_sources))
unit_sources := $(filter $(ONLY:%=tests/unit/%_%),$(unit_sources))
headers := $(filter $(ONLY:%=lib/%/%) tests/%,$(headers))
public_sources :=
cmd_sources :=
tool_sources :=
fuzz_sources :=
endif
sources := $(lib_sources) $(cmd_sources) $(support_sources) $(unit_sources) $(tool_sources) \
	$(fuzz_sources) $(public_sources) $(library_test_sources)
programs := $(sort $(notdir $(patsubst %/,%,$(dir $(cmd_sources)))))
# Those that take longest first, so that nobody waits for one alone in the end.
e2e_files := $(wildcard $(patsubst %,tests/e2e/%.bats,faults disk snapshots members cluster backup space check_run \
	etcd_accept examples api_limits bench check_replicas check_data live bad_http forward ctl trouble upgrade))
e2e_files += $(filter-out $(e2e_files),$(sort $(wildcard tests/e2e/*.bats)))
shell_files := $(sort $(wildcard cmd/*.sh tests/*.sh tests/*/*.sh tests/*/*.bash \
	tests/*/*.bats cmd/*/*.bash debian/*rm debian/*inst examples/*.sh examples/*/*.sh .ci/run))
man_pages := $(wildcard man/*.[137])

archive := $(OUT)/lib/libinternal.a
support := $(OUT)/lib/libtest.a
binaries := $(programs:%=$(OUT)/bin/%)
units := $(unit_sources:%.c=$(OUT)/%)
tools := $(tool_sources:%.c=$(OUT)/%)
objects = $(patsubst %.c,$(OUT)/obj/%.o,$(1))

.PHONY: all units tools deps demo test test-all bench bench-peers soak sim unit e2e asan ubsan tsan cov \
	install uninstall clean format help FORCE
all: $(archive) $(binaries)
units: $(units)
tools: $(tools)

# --- rules
$(OUT)/flags: FORCE
	@mkdir -p $(@D)
	@printf '%s\n' '$(subst ','\'',$(CC) $(ALL_CFLAGS) | $(library_cflags) | $(ALL_LDFLAGS) $(LIBS))' | \
		cmp -s - $@ || printf '%s\n' '$(subst ','\'',$(CC) $(ALL_CFLAGS) | $(library_cflags) | $(ALL_LDFLAGS) $(LIBS))' >$@

$(OUT)/obj/%.o: %.c $(OUT)/flags
	@mkdir -p $(@D)
	$(if $(V),,@echo "  CC    $(@:$(OUT)/%=%)")
	$(Q)$(CC) $(ALL_CFLAGS) $(if $(filter $(library_layers:%=lib/%/%),$<),$(library_cflags)) -MMD -MP -c -o $@ $<

# Files that are a part of an object (lib/base/embed.h).
embedded := $(shell grep -H '^EMBED' $(lib_sources) | sed 's/\.c:.*"\(.*\)".*/.o:\1/')
$(foreach rule,$(embedded),$(eval $(OUT)/obj/$(rule)))

# The list of members is a prerequisite: a source that goes away must leave the archive.
$(OUT)/lib/%.members: FORCE
	@mkdir -p $(@D)
	@echo '$(members)' | cmp -s - $@ || echo '$(members)' >$@
$(OUT)/lib/libinternal.members: members = $(lib_sources)
$(OUT)/lib/libtest.members: members = $(support_sources)

$(archive): $(call objects,$(lib_sources)) $(OUT)/lib/libinternal.members
$(support): $(call objects,$(support_sources)) $(OUT)/lib/libtest.members
$(archive) $(support):
	$(if $(V),,@echo "  AR    $(@:$(OUT)/%=%)")
	$(Q)rm -f $@ && $(AR) rcs $@ $(filter %.o,$^)

link = @mkdir -p $(@D); $(if $(V),,echo "  LINK  $(@:$(OUT)/%=%)";)
define program_rule
$(OUT)/bin/$(1): $(call objects,$(filter cmd/$(1)/%,$(cmd_sources))) \
		$(if $(filter release,$(VARIANT)),,$(support)) $(archive) $(OUT)/flags
	$$(link)
	$$(Q)$$(CC) $$(ALL_CFLAGS) $$(ALL_LDFLAGS) -o $$@ $$(filter %.o,$$^) $$(filter %.a,$$^) $$(LIBS)
endef
$(foreach program,$(programs),$(eval $(call program_rule,$(program))))

# The program that `make sim` runs. With gcc it is a profile-guided build.
ifeq ($(VARIANT) $(notdir $(CC))$(ONLY),release gcc)
simulator := $(OUT)/trained/raftkv-check
include cmd/raftkv-check/trained.mk
else
simulator := $(OUT)/bin/raftkv-check
endif

$(units) $(tools): $(OUT)/%: $(OUT)/obj/%.o $(support) $(archive) $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -o $@ $(filter %.o %.a,$^) $(LIBS)

# The HTTP server's test with only the layers that it needs, for a short run under ThreadSanitizer.
$(OUT)/races: $(call objects,tests/unit/net_server.c tests/support/http.c tests/support/tap.c \
		$(wildcard lib/base/*.c lib/net/connection*.c lib/net/tls*.c) \
		$(patsubst %,lib/net/%.c,io_threads listener loop http_connection http_parse http_request http_response http_server))
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -o $@ $^ $(LIBS)

-include $(patsubst %.c,$(OUT)/obj/%.d,$(sources))

# --- dependencies, demo
deps:
	@tests/deps.sh all

demo:
	+@$(MAKE) --no-print-directory -j$(JOBS) all
	@test -x examples/demo.sh || { echo "demo: examples/demo.sh is missing" >&2; exit 1; }
	@RAFTKV_BIN=$(abspath $(BUILD))/bin examples/demo.sh

# --- tests. RAFTKV_BIN holds the programs under test, RAFTKV_TEST_BIN the same with the test VFS
# and sanitizers, RAFTKV_TEST_TOOLS the helper programs of tests/tools.
export ASAN_OPTIONS ?= abort_on_error=1:detect_leaks=1:detect_stack_use_after_return=1
export UBSAN_OPTIONS ?= print_stacktrace=1:abort_on_error=1
export TSAN_OPTIONS ?= halt_on_error=1:second_deadlock_stack=1
prove := prove --timer
# What hangs fails alone, by name, and not the whole run.
TEST_SECONDS ?= 600
UNIT_SECONDS ?= 300
export BATS_TEST_TIMEOUT := $(TEST_SECONDS)
# A node's test waits half of its time.
e2e_jobs := $(shell expr $(JOBS) + 2)
submake = $(MAKE) --no-print-directory -Otarget $(if $(findstring jobserver,$(MAKEFLAGS)),,-j$(JOBS))
unit_programs = $(unit_sources:%.c=$(abspath $(BUILD))/$(1)/%)
run_units = $(prove) -j$(JOBS) -e "timeout -k 10 $(UNIT_SECONDS)" $(call unit_programs,$(1))
run_e2e = set -- $(e2e_files); if [ -e "$$$$1" ]; then TMPDIR=$$$$(tests/e2e/scratch.sh) RAFTKV_BIN=$(abspath $(1)/bin) \
	RAFTKV_TEST_BIN=$(abspath $(2)/bin) RAFTKV_TEST_TOOLS=$(abspath $(2)/tests/tools) \
	$(prove) -j$(e2e_jobs) --failures --comments -e "bats --tap --filter-tags !long" "$$$$@"; else echo "no end-to-end tests"; fi

unit:
	+@$(submake) VARIANT=san units
	@$(call run_units,san)
e2e:
	+@$(submake) all
	+@$(submake) VARIANT=san all tools
	@$(subst $$$$,$$,$(call run_e2e,$(BUILD),$(BUILD)/san))

test: $(OUT)/flags
	+@tests/parts.sh \
		'analysers&' '$(submake) lint-changed' \
		build '$(submake) all && $(submake) VARIANT=san all units tools' \
		lint '$(submake) lint-rules' \
		unit '$(MAKE) --no-print-directory unit' \
		races '$(submake) VARIANT=tsan $(BUILD)/tsan/races && $(BUILD)/tsan/races 3 >/dev/null' \
		sim '$(BUILD)/bin/raftkv-check sim --seeds 1..500 --jobs $(JOBS)' \
		explore 'tests/sim/explore.sh 100000 $(BUILD)/bin/raftkv-check --jobs $(JOBS)' \
		mirror '$(BUILD)/bin/raftkv-check mirror --seeds 1..100 && $(BUILD)/bin/raftkv-check mirror --search' \
		shards '$(BUILD)/bin/raftkv-check shards --seeds 1..100 && $(BUILD)/bin/raftkv-check shards --search' \
		e2e '$(MAKE) --no-print-directory e2e'

test-all: export E2E_FULL_LOAD = 1
test-all: export TMPDIR ?= /tmp
test-all:
	+@tests/parts.sh \
		build '$(submake) all && $(submake) VARIANT=san all units tools' \
		clang '$(submake) BUILD=$(BUILD)/clang CC=clang all units tools' \
		lint '$(submake) lint' \
		unit '$(MAKE) --no-print-directory unit' \
		points 'RAFTKV_POINTS=10000 $(BUILD)/san/tests/unit/store_points' \
		sim '$(BUILD)/bin/raftkv-check sim --seeds 1..10000 --coverage --jobs $(JOBS)' \
		explore 'tests/sim/explore.sh 10000000 $(BUILD)/bin/raftkv-check --jobs $(JOBS)' \
		mirror '$(BUILD)/bin/raftkv-check mirror --seeds 1..5000 --coverage && $(BUILD)/san/bin/raftkv-check mirror' \
		hand-over '$(BUILD)/bin/raftkv-check mirror --search --writes 2 --switches 3' \
		shards '$(BUILD)/bin/raftkv-check shards --seeds 1..2000 --coverage && $(BUILD)/san/bin/raftkv-check shards' \
		moves '$(BUILD)/bin/raftkv-check shards --search --moves 2 --writes 0 --thaws 0 --cancels 0' \
		histories 'RAFTKV_HISTORIES=1000000 $(BUILD)/san/tests/unit/history_model' \
		odd 'RAFTKV_HISTORIES=100000 $(BUILD)/san/tests/unit/history_odd' \
		same 'tests/sim/same.sh 20 $(BUILD)/bin/raftkv-check $(BUILD)/clang/bin/raftkv-check' \
		e2e-0 'E2E_IO_THREADS=0 $(MAKE) --no-print-directory e2e' \
		e2e-1 'E2E_IO_THREADS=1 $(MAKE) --no-print-directory e2e' \
		e2e-3 'E2E_IO_THREADS=3 $(MAKE) --no-print-directory e2e' \
		long 'RAFTKV_BIN=$(abspath $(BUILD))/bin RAFTKV_TEST_BIN=$(abspath $(BUILD))/san/bin bats --filter-tags long tests/e2e' \
		kills 'RAFTKV_POINTS=10000 RAFTKV_BIN=$(abspath $(BUILD))/bin bats -f every.step tests/e2e/backup.bats' \
		memory 'RAFTKV_BIN=$(BUILD)/bin tests/measure/catch_up.sh' \
		join '$(submake) tools && RAFTKV_BIN=$(BUILD)/bin SIZE=4000000000 tests/measure/join.sh 1' \
		run 'tests/run/faults.sh $(BUILD)/bin/raftkv-check 8s 1' \
		owners '$(BUILD)/bin/raftkv-check run --moves 300 --switches 100' \
		etcd 'RAFTKV_BIN=$(abspath $(BUILD))/bin tests/etcd/all.sh' \
		museum '$(MAKE) --no-print-directory museum' \
		debian13 'tests/compat/debian13.sh $(BUILD)' \
		package 'tests/deploy/package.sh $(BUILD)' \
		asan '$(MAKE) --no-print-directory asan' \
		ubsan '$(MAKE) --no-print-directory ubsan' \
		tsan '$(MAKE) --no-print-directory tsan' \
		soak '$(MAKE) --no-print-directory soak'

sim:
	+@$(submake) all $(simulator)
	@$(simulator) sim --time $(SIM_TIME) --jobs $(JOBS)

# These builds are slow.
asan ubsan tsan cov: export E2E_WAIT_SECONDS = 90
asan ubsan tsan cov:
	+@REPORT=$(BUILD)/reports/$@.txt tests/parts.sh \
		build '$(submake) VARIANT=$@ all units tools' \
		unit '$(call run_units,$@)' \
		e2e '$(subst $$$$,$$,$(call run_e2e,$(BUILD)/$@,$(BUILD)/$@))'
	@cat $(BUILD)/reports/$@.txt
	@test $@ != cov || tests/cov.sh $(BUILD)/cov | tee -a $(BUILD)/reports/cov.txt

bench:
	+@$(submake) all
	@RAFTKV_BIN=$(BUILD)/bin tests/measure/bench.sh $(BUILD)/bench $(BENCH_TIME)

bench-peers:
	+@$(submake) all tools
	@PATH="$$PATH:$(CURDIR)/build/etcd/usr/bin" RAFTKV_BIN=$(BUILD)/bin RESULTS=$(BUILD)/bench/peers.jsonl \
		tests/measure/bench_peers.sh

soak:
	+@$(submake) all
	+@$(submake) VARIANT=san all units tools
	@RAFTKV_BIN=$(abspath $(BUILD)/bin) RAFTKV_TEST_BIN=$(abspath $(BUILD)/san/bin) \
		RAFTKV_TEST_TOOLS=$(abspath $(BUILD)/san/tests/tools) JOBS=$(JOBS) E2E_FILES='$(e2e_files)' \
		tests/soak.sh $(N) $(BUILD)/reports/soak.txt $(call unit_programs,san)

include lib/public/library.mk
include tests/lint/lint.mk
-include tests/fuzz/fuzz.mk
include tests/museum/museum.mk
include cmd/install.mk
include lib/api_grpc/descriptors.mk

# --- the rest
format:
	clang-format -i $(sources) $(headers)

clean:
	rm -rf $(BUILD)

help:
	@echo 'make [all]        programs into $(BUILD)/bin, libraftkv into $(BUILD)/lib'
	@echo 'make deps         install with apt-get what builds and tests need; before demo, all or install what those do'
	@echo 'make demo         the tour on three nodes'
	@echo 'make test         lint, unit tests (address and undefined sanitizers), end-to-end tests'
	@echo 'make test-all     the long version: a clang build, each sanitizer, Kubernetes and Patroni, the Debian package, soak'
	@echo 'make sim          the simulator for SIM_TIME=60s, in a profile-guided build of its own'
	@echo 'make bench        raftkv-bench on one node and three, BENCH_TIME=10s each; figures in $(BUILD)/bench'
	@echo 'make bench-peers  RaftKV, etcd and Redis in turn (ROUNDS=3), as the page $(BUILD)/bench/peers.html; skipped without them'
	@echo 'make soak N=10    rounds of the tests with new seeds'
	@echo 'make fuzz         libFuzzer, FUZZ_SECONDS=10 each'
	@echo 'make museum       known bugs put back one by one, and caught; BUGS="18 54" for some'
	@echo 'make lint         layers, symbols, format, clang-tidy, cppcheck, shellcheck, tables'
	@echo 'make asan|ubsan|tsan|cov   all tests with that instrumentation; totals in $(BUILD)/reports'
	@echo 'make install      PREFIX=$(PREFIX) LIBDIR=$(LIBDIR) DESTDIR=$(DESTDIR); make uninstall takes it back'
	@echo 'make format       clang-format -i on every source'
	@echo 'make clean        remove $(BUILD)'
	@echo 'Variables: BUILD CC CFLAGS LDFLAGS JOBS V=1 SANITIZE=address,undefined|thread|…'
	@echo 'ONLY="base raft"   those layers and their unit tests only (while another layer does not compile)'

endif
