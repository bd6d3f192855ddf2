# The test suites. A suite is a list of parts, and the variable part_NAME has the command of each.
#
# RAFTKV_BIN holds the programs under test, RAFTKV_TEST_BIN the same with the test VFS and sanitizers, and
# RAFTKV_TEST_TOOLS the helper programs of tests/tools.
.PHONY: test test-all unit e2e steady bench-bounds soak sim asan ubsan tsan cov

export ASAN_OPTIONS ?= abort_on_error=1:detect_leaks=1:detect_stack_use_after_return=1
export UBSAN_OPTIONS ?= print_stacktrace=1:abort_on_error=1
export TSAN_OPTIONS ?= halt_on_error=1:second_deadlock_stack=1:atexit_sleep_ms=0:suppressions="$(CURDIR)/tests/tsan.supp"
# What hangs fails alone, by name, and not the whole run.
TEST_SECONDS ?= 600
UNIT_SECONDS ?= 300
export BATS_TEST_TIMEOUT := $(TEST_SECONDS)
# A node's test waits half of its time.
E2E_JOBS ?= $(shell expr $(JOBS) + 2)
N ?= 10
SIM_TIME ?= 60s

# --- the files. SUBJECT="shard lease" leaves those that have one of these words in their names.
SUBJECT ?=
of_subject = $(if $(SUBJECT),$(strip $(foreach file,$(1),\
	$(if $(strip $(foreach word,$(SUBJECT),$(findstring $(word),$(notdir $(file))))),$(file)))),$(1))
# Those that take longest first, so that nobody waits for one alone in the end.
e2e_first := $(wildcard $(patsubst %,tests/e2e/%.bats,faults disk snapshots members cluster backup space check_run \
	etcd_accept examples api_limits bench check_replicas check_data live bad_http forward ctl trouble upgrade))
e2e_files := $(call of_subject,$(e2e_first) $(filter-out $(e2e_first),$(sort $(wildcard tests/e2e/*.bats))))
unit_files := $(call of_subject,$(unit_sources))
unit_programs = $(unit_files:%.c=$(BUILD)/$(1)/%)
containing = $(shell grep -lwE '$(1)' $(2) /dev/null)

# --- running them
again = $(MAKE) --no-print-directory
checker = $(BUILD)/bin/raftkv-check
programs_in = RAFTKV_BIN=$(abspath $(1)/bin) RAFTKV_TEST_BIN=$(abspath $(2)/bin) \
	RAFTKV_TEST_TOOLS=$(abspath $(2)/tests/tools)
usual_programs = $(call programs_in,$(BUILD),$(BUILD)/san)
run_units = TMPDIR=$$(tests/scratch.sh) prove --timer -j$(JOBS) --failures --comments \
	-e "tests/tap.sh timeout -k 10 $(or $(2),$(UNIT_SECONDS))" $(abspath $(call unit_programs,$(1)))
# The arguments are the settings of programs_in, the tags, the number of files at a time, and the files if not all.
run_e2e = TMPDIR=$$(tests/scratch.sh) $(1) prove --timer -j$(3) --failures --comments \
	-e "tests/tap.sh bats --tap --print-output-on-failure --filter-tags $(2)" $(or $(4),$(e2e_files))
run_parts = PARTS='$(PARTS)' tests/parts.sh $(foreach part,$(1),$(part) '$(part_$(part))')

part_build = $(if $(e2e_files),$(submake) all &&) $(submake) VARIANT=san $(if $(e2e_files),all tools) \
	$(if $(SUBJECT),$(call unit_programs,san),units)
part_unit = $(call run_units,san)
part_e2e = $(call run_e2e,$(usual_programs),!long,$(E2E_JOBS))

unit:
	+@$(submake) VARIANT=san $(call unit_programs,san)
	@$(part_unit)
e2e:
	+@$(submake) all && $(submake) VARIANT=san all tools
	@$(part_e2e)

# --- make test
part_races = $(submake) VARIANT=tsan $(BUILD)/tsan/races && $(BUILD)/tsan/races 3 >/dev/null
part_sim = $(checker) sim --seeds 1..500 --jobs $(JOBS)
part_nodes = $(checker) nodes --seeds 1..250 --jobs $(JOBS) && \
	$(checker) nodes --layout conversion --seeds 1..100 --coverage --jobs $(JOBS)
part_explore = tests/sim/explore.sh 100000 $(checker) --jobs $(JOBS)
part_mirror = $(checker) mirror --search
part_shards = $(checker) shards --search

test_parts := $(if $(unit_files),unit) $(call of_subject,races sim nodes explore mirror shards) $(if $(e2e_files),e2e)
test:
	$(if $(unit_files)$(e2e_files),,$(error no test has "$(SUBJECT)" in the name of its file))
	+@REPORT=$(BUILD)/reports/test.txt $(call run_parts,build $(test_parts))

# --- make test-all. Each part needs only the part "build" before it.
part_clang = $(submake) BUILD=$(BUILD)/clang CC=clang all units tools && \
	tests/sim/same.sh 20 $(checker) $(BUILD)/clang/bin/raftkv-check && $(BUILD)/clang/bin/raftkv-check nodes --seeds 1..20
part_flags = tests/compat/flags.sh $(BUILD)/flags-test $(JOBS)
part_lint = $(submake) lint-all
# Its power losses are simulated, so a real disk would only add the time of its syncs.
part_points = TMPDIR=$$(TMPDIR= tests/scratch.sh) RAFTKV_POINTS=10000 $(BUILD)/san/tests/unit/store_points
part_sim-long = $(checker) sim --seeds 1..10000 --coverage --jobs $(JOBS)
part_nodes-long = $(checker) nodes --time 10m --coverage --jobs $(JOBS) && \
	$(checker) nodes --layout conversion --time 3m --jobs $(JOBS)
part_nodes-san = $(BUILD)/san/bin/raftkv-check nodes --seeds 1..30 --jobs $(JOBS)
part_explore-long = tests/sim/explore.sh 10000000 $(checker) --jobs $(JOBS)
part_mirror-long = $(checker) mirror --seeds 1..500 --coverage
part_hand-over = $(checker) mirror --search --writes 2 --switches 3
part_shards-long = $(checker) shards --seeds 1..500 --coverage
part_moves = $(checker) shards --search --moves 2 --writes 0 --thaws 0 --cancels 0
part_histories = RAFTKV_HISTORIES=1000000 $(BUILD)/san/tests/unit/history_model
part_odd = RAFTKV_HISTORIES=100000 $(BUILD)/san/tests/unit/history_odd
part_long = $(call run_e2e,$(usual_programs),long,1,$(call containing,test_tags=.*long,$(e2e_files)))
part_kills = RAFTKV_POINTS=10000 $(usual_programs) bats -f every.step tests/e2e/backup.bats
part_memory = RAFTKV_BIN=$(BUILD)/bin tests/measure/catch_up.sh
run_join = $(submake) tools && RAFTKV_BIN=$(BUILD)/bin $(1) tests/measure/join.sh 1
part_join = $(call run_join,BOUNDS=no SIZE=4000000000)
part_join-busy = $(call run_join,BOUNDS=no WRITE=10000)
part_run-1 = SHARE=1/2 tests/run/faults.sh $(checker) 8s 1
part_run-2 = SHARE=2/2 tests/run/faults.sh $(checker) 8s 1
part_owners = $(checker) run --moves 300 --switches 100
part_etcd = $(usual_programs) tests/etcd/all.sh
part_etcd35 = tests/compat/debian13_unpack.sh $(BUILD)/etcd-3.5 etcd-server $(foreach count,1 3,&& $(usual_programs) \
	tests/etcd/run.sh --members $(count) differential.py --reference $(BUILD)/etcd-3.5/root/usr/bin/etcd)
part_dropin = tests/compat/debian13_unpack.sh $(BUILD)/etcd-3.5 etcd-server etcd-client && \
	export PATH="$(abspath $(BUILD))/etcd-3.5/root/usr/bin:$$PATH:$(CURDIR)/build/etcd-clients/bin" && \
	tests/etcd/dropin.sh $(BUILD)/bin/raftkv-etcd && $(usual_programs) tests/etcd/run.sh --etcd --members 3 swap.sh
part_debian13 = tests/compat/debian13.sh $(BUILD)
part_package = tests/deploy/package.sh $(BUILD)
# Together these run every test with each number of I/O threads, and under each sanitizer. A sanitizer
# leaves a node too little time to absorb the pauses of a disk, so those parts keep their files in memory.
# Under ThreadSanitizer a test needs a core to itself, or the programs run into their own time limits.
e2e_of_variant = $(call run_e2e,E2E_WAIT_SECONDS=90 $(call programs_in,$(BUILD)/$(1),$(BUILD)/$(1)),!long,$(if \
	$(filter tsan,$(1)),$(JOBS),$(E2E_JOBS)),$(2))
e2e_share = $(shell printf '%s\n' $(e2e_files) | sed -n $(1)~$(2)p)
part_e2e-release = E2E_IO_THREADS=0 $(part_e2e)
$(foreach n,1 2,$(eval part_e2e-san-$(n) = \
	unset TMPDIR && E2E_IO_THREADS=1 $$(call e2e_of_variant,san,$$(call e2e_share,$(n),2))))
$(foreach n,1 2 3,$(eval part_e2e-tsan-$(n) = \
	$$(submake) VARIANT=tsan all tools && \
	unset TMPDIR && BATS_TEST_TIMEOUT=1800 E2E_IO_THREADS=3 $$(call e2e_of_variant,tsan,$$(call e2e_share,$(n),3))))
part_unit-tsan = $(submake) VARIANT=tsan units && $(call run_units,tsan,900)
part_soak = $(again) soak N=$(N) SEED=$(SEED) SUBJECT="$(SUBJECT)"
museum_shares := 1 2 3 4
$(foreach n,$(museum_shares),$(eval part_museum-$(n) = \
	$$(again) museum BUGS="$$$$(basename -s .patch tests/museum/*.patch | sed -n $(n)~$(words $(museum_shares))p | xargs)"))

test-all: export E2E_FULL_LOAD = 1
test-all: export TMPDIR ?= /tmp
test-all: export WERROR = 1
test-all:
	+@PASSED=$(BUILD)/passed $(call run_parts,build clang flags lint unit points sim-long nodes-long nodes-san \
		explore-long mirror-long hand-over shards-long moves histories odd e2e-release long kills memory \
		join join-busy run-1 run-2 owners etcd etcd35 dropin $(museum_shares:%=museum-%) debian13 package e2e-san-1 e2e-san-2 \
		unit-tsan e2e-tsan-1 e2e-tsan-2 e2e-tsan-3 soak)

# --- the other ways to run them
sim:
	+@$(submake) all $(simulator)
	@$(simulator) sim --time $(SIM_TIME) --jobs $(JOBS)

asan ubsan tsan cov:
	+@REPORT=$(BUILD)/reports/$@.txt PARTS= tests/parts.sh \
		build '$(submake) VARIANT=$@ all units tools' \
		unit '$(call run_units,$@)' \
		e2e '$(call e2e_of_variant,$@)'
	@test $@ != cov || tests/cov.sh $(BUILD)/cov | tee -a $(BUILD)/reports/cov.txt

# The tests that draw random numbers, N times, each time with another RAFTKV_SEED.
soak: unit_files := $(call containing,test_seed|RAFTKV_SEED,$(unit_files))
soak: e2e_files := $(call containing,RAFTKV_SEED,$(e2e_files))
soak: export SOAK_ROUND = $(if $(unit_files),$(part_unit),true) $(if $(e2e_files),&& $(part_e2e))
soak_seeds = $(shell seq $(or $(SEED),$$(date +%s)) inf | head -n $(N))
soak:
	$(if $(unit_files)$(e2e_files),,$(error no test of "$(SUBJECT)" draws random numbers))
	+@REPORT=$(BUILD)/reports/soak.txt PARTS= tests/parts.sh build '$(part_build)' \
		$(foreach seed,$(soak_seeds),seed-$(seed) 'RAFTKV_SEED=$(seed) bash -c "$$SOAK_ROUND"')

steady:
	+@$(submake) all && $(submake) VARIANT=san all tools
	@PARTS= tests/loaded.sh $(BUILD) tests/parts.sh $(foreach n,$(shell seq $(or $(ROUNDS),5)),round-$(n) '$(part_e2e)')

bench-bounds: export TIMINGS = $(abspath $(BUILD))/bench/bounds.txt
bench-bounds:
	+@$(submake) all && $(submake) VARIANT=san all tools
	@mkdir -p $(dir $(TIMINGS)) && : >$(TIMINGS)
	@$(usual_programs) bats --filter-tags timed $(call containing,test_tags=.*timed,$(e2e_files)); \
		status=$$?; cat $(TIMINGS); $(if $(SUBJECT),,$(call run_join) || status=1;) exit $$status
