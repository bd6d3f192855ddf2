# How the tests run. tiers.mk says which of them run when.
#
# RAFTKV_BIN holds the programs under test, RAFTKV_TEST_BIN the same with the test VFS and sanitizers, and
# RAFTKV_TEST_TOOLS the helper programs of tests/tools.
.PHONY: unit e2e steady bench-bounds soak sim asan ubsan tsan cov

export ASAN_OPTIONS ?= abort_on_error=1:detect_leaks=1:detect_stack_use_after_return=1
export UBSAN_OPTIONS ?= print_stacktrace=1:abort_on_error=1
export TSAN_OPTIONS ?= halt_on_error=1:second_deadlock_stack=1:atexit_sleep_ms=0:suppressions="$(CURDIR)/tests/tsan.supp"
# What hangs fails alone, by name, and not the whole run.
TEST_SECONDS ?= 600
UNIT_SECONDS ?= 300
export BATS_TEST_TIMEOUT := $(TEST_SECONDS)
# Or each new cluster would first listen for more than a second.
export RAFTKV_TEST_BRIEF_LISTENING := 1
# Tests wait for half of their time, so more files than cores run at once.
E2E_JOBS ?= $(shell expr $(JOBS) + 2)
N ?= 10
SIM_TIME ?= 60s

# --- the files. SUBJECT="shard lease" leaves those that have one of these words in their names.
SUBJECT ?=
of_subject = $(if $(SUBJECT),$(strip $(foreach file,$(1),\
	$(if $(strip $(foreach word,$(SUBJECT),$(findstring $(word),$(notdir $(file))))),$(file)))),$(1))
# Those that take longest first, so that nobody waits for one alone in the end.
e2e_first := $(wildcard $(patsubst %,tests/e2e/%.bats,watch faults disk snapshots members cluster backup space \
	check_run etcd_kv readme etcd_accept examples api_limits bench check_replicas check_data live \
	bad_http forward ctl trouble upgrade))
e2e_files := $(call of_subject,$(e2e_first) $(filter-out $(e2e_first),$(sort $(wildcard tests/e2e/*.bats))))
unit_files := $(call of_subject,$(unit_sources))
containing = $(shell grep -lwE '$(1)' $(2) /dev/null)
tagged = $(call containing,(file|test)_tags=(.*$(comma))?$(1),$(e2e_files))
comma := ,
# The arguments are the build directory and the sources.
unit_programs = $(patsubst %.c,$(1)/%,$(2))
all_units = $(call unit_programs,$(BUILD)/$(1),$(unit_files))

# --- running them
again = $(MAKE) --no-print-directory
checker = $(BUILD)/bin/raftkv-check
# The arguments are the build directories of RAFTKV_BIN, of RAFTKV_TEST_BIN, and of the tools if that is another.
programs_in = RAFTKV_BIN=$(abspath $(1)/bin) RAFTKV_TEST_BIN=$(abspath $(2)/bin) \
	RAFTKV_TEST_TOOLS=$(abspath $(or $(3),$(2))/tests/tools)
usual_programs = $(call programs_in,$(BUILD),$(BUILD)/san)
build_usual_programs = $(submake) all && $(submake) VARIANT=san all tools
prove = TMPDIR=$$(tests/scratch.sh) prove --timer --failures --comments
# The arguments are the programs, and the seconds that each may take.
run_units = $(prove) -j$(if $(findstring /tsan/,$(1)),$(JOBS),$(E2E_JOBS)) -e "tests/runner/tap.py timeout -k 10 $(or $(2),$(UNIT_SECONDS))" $(abspath $(1))
# The arguments are the settings of programs_in, the filters of tags of which a test must pass one, the number of files
# at a time, and the files if not all.
run_e2e = $(1) $(prove) -j$(3) \
	-e "tests/runner/tap.py bats --tap --print-output-on-failure $(2:%=--filter-tags %)" $(or $(4),$(e2e_files))
# A sanitizer leaves a node too little time to absorb the pauses of a disk, so these runs keep their files in memory.
# Under ThreadSanitizer a test needs a core to itself, or the programs run into their own time limits.
e2e_of_variant = unset TMPDIR && $(call run_e2e,$(2) E2E_WAIT_SECONDS=90 $(call programs_in,$(BUILD)/$(1),$(BUILD)/$(1)),!long,$(if \
	$(filter tsan,$(1)),$(JOBS),$(E2E_JOBS)),$(3))
sanitized_units = $(call run_units,$(call all_units,san))
all_e2e = $(call run_e2e,$(usual_programs),!long,$(E2E_JOBS))

unit:
	+@$(submake) VARIANT=san $(call all_units,san)
	@$(sanitized_units)
e2e:
	+@$(build_usual_programs)
	@$(all_e2e)

sim:
	+@$(submake) all $(simulator)
	@$(simulator) sim --time $(SIM_TIME) --jobs $(JOBS)

asan ubsan tsan cov:
	+@REPORT=$(BUILD)/reports/$@.txt PARTS= tests/runner/parts.py \
		build '$(submake) VARIANT=$@ all units tools' \
		unit '$(call run_units,$(call all_units,$@))' \
		e2e '$(call e2e_of_variant,$@)'
	@test $@ != cov || tests/cov.sh $(BUILD)/cov | tee -a $(BUILD)/reports/cov.txt

# The tests that draw random numbers, N times, each time with another RAFTKV_SEED. In the third tier `sample` gives all
# cases whatever the seed, so a file that uses only `sample` would repeat what the part e2e-release has run.
soak: unit_files := $(call containing,test_seed|RAFTKV_SEED,$(unit_files))
soak: e2e_files := $(call containing,RAFTKV_SEED$(if $(RAFTKV_FULL),,|sample),$(e2e_files))
soak: export SOAK_ROUND = $(if $(unit_files),$(sanitized_units),true) $(if $(e2e_files),&& $(all_e2e))
soak_seeds = $(shell seq $(or $(SEED),$$(date +%s)) inf | head -n $(N))
soak:
	$(if $(unit_files)$(e2e_files),,$(error no test of "$(SUBJECT)" draws random numbers))
	+@REPORT=$(BUILD)/reports/soak.txt PARTS= tests/runner/parts.py \
		build '$(build_usual_programs) $(call all_units,san)' \
		$(foreach seed,$(soak_seeds),seed-$(seed) 'RAFTKV_SEED=$(seed) bash -c "$$SOAK_ROUND"')

# The end-to-end tests that differ from the commit SINCE, whatever their tier, or with ALL=1 those of `make e2e`.
touched = $(BUILD)/touched.tsv
# The arguments are the default number of rounds, and the command of one.
steady_rounds = PARTS= tests/loaded.sh $(BUILD) tests/runner/parts.py \
	$(foreach n,$(shell seq $(or $(ROUNDS),$(1))),round-$(n) 'unset REPEATS && $(2)')
steady:
ifdef ALL
	+@$(build_usual_programs)
	@$(call steady_rounds,5,$(all_e2e))
else
	@mkdir -p $(BUILD) && tests/runner/touched.py $(SINCE) >$(touched)
	@echo "steady: the change has touched $$(wc -l <$(touched)) end-to-end tests" && cat $(touched)
	+@test ! -s $(touched) || { $(build_usual_programs); }
	@test ! -s $(touched) || $(call steady_rounds,20,$(call \
		run_e2e,TITLES=$(touched) $(usual_programs),,$(E2E_JOBS),$$(cut -f1 $(touched) | uniq)))
endif

bench-bounds: export TIMINGS = $(abspath $(BUILD))/bench/bounds.txt
bench-bounds:
	+@$(build_usual_programs)
	@mkdir -p $(dir $(TIMINGS)) && : >$(TIMINGS)
	@$(usual_programs) bats --filter-tags timed $(call tagged,timed); \
		status=$$?; cat $(TIMINGS); $(if $(SUBJECT),,$(call run_join) || status=1;) exit $$status
run_join = $(submake) tools && RAFTKV_BIN=$(BUILD)/bin $(1) tests/measure/join.sh 1
