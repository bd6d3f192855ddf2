# The three tiers of tests. A tier is a list of parts, and the variable part_NAME has the command of each.
# tests/README.md explains the tags that assign the end-to-end tests to the tiers.
.PHONY: test test-ci test-all test-changed test-selected list-parts

# The arguments are the command that builds, and the parts.
run_parts = PARTS='$(PARTS)' tests/runner/parts.py build '$(1)' $(foreach part,$(2),$(part) '$(part_$(part))')
require_parts = $(if $(strip $(1)),,$(error no test of `make $@` has "$(SUBJECT)" in the name of its file; try `make $(2)`))

# --- make test: the release build alone
part_unit = $(call run_units,$(call unit_programs,$(BUILD),$(unit_files)))
part_sim = $(checker) sim --seeds 1..500 --jobs $(JOBS)
part_nodes = $(checker) nodes --seeds 1..40 --jobs $(JOBS) && $(checker) nodes --layout archive --seeds 1..4 --jobs $(JOBS) && \
	$(checker) nodes --layout signals --seeds 1..4 --jobs $(JOBS)
part_explore = tests/sim/explore.sh 100000 $(checker) --jobs $(JOBS)
part_mirror = $(checker) mirror --search
part_shards = $(checker) shards --search
quick_files = $(call tagged,quick)
part_e2e-quick = $(call run_e2e,$(call programs_in,$(BUILD),$(BUILD)),quick$(comma)!full$(comma)!long,$(E2E_JOBS),$(quick_files))

test_parts = $(if $(unit_files),unit) $(call of_subject,sim nodes explore mirror shards) $(if $(quick_files),e2e-quick)
test_build = $(submake) all tools $(call unit_programs,$(BUILD),$(unit_files))
test:
	$(call require_parts,$(test_parts),test-ci)
	+@REPORT=$(BUILD)/reports/test.txt $(call run_parts,$(test_build),$(test_parts)); status=$$?; \
		echo 'Longer tiers: .ci/run adds sanitizers, the other end-to-end tests and the linters (about half an hour);'; \
		echo '              make test-all BUDGET=60m runs the longest tests, in slices of that length.'; exit $$status

# --- make test-ci: what .ci/run adds, apart from the linters
# These programs take many seconds with sanitizers, so they have those only in `make test-all`.
heavy_units := $(patsubst %,tests/unit/%.c,explore_search history_model kv_model sim_run verify_data \
	$(addprefix store_,crash errors kv log points restore shrink space wal))
light_units = $(call unit_programs,$(BUILD)/san,$(filter-out $(heavy_units),$(unit_files)))
part_unit-light = $(call run_units,$(light_units))
part_nodes-healing-san = $(BUILD)/san/bin/raftkv-check nodes --layout healing --seeds 1..6 --jobs $(JOBS)
part_nodes-archive-san = $(BUILD)/san/bin/raftkv-check nodes --layout archive --seeds 1..4 --jobs $(JOBS)
part_nodes-load-short = $(checker) nodes --layout load --seeds 1..14 --coverage --jobs $(JOBS)
part_races = $(submake) VARIANT=tsan $(BUILD)/tsan/races && $(BUILD)/tsan/races 3 >/dev/null
part_e2e = $(call run_e2e,$(call programs_in,$(BUILD),$(BUILD)/san,$(BUILD)),!quick$(comma)!full$(comma)!long,$(E2E_JOBS))

ci_parts = $(if $(light_units),unit-light) $(call of_subject,nodes-healing-san nodes-archive-san nodes-load-short races) $(if $(e2e_files),e2e)
ci_build = $(submake) all tools && $(submake) VARIANT=san CHECKERS=release all tools $(light_units)
test-ci:
	$(call require_parts,$(ci_parts),test)
	+@REPORT=$(BUILD)/reports/test-ci.txt $(call run_parts,$(ci_build),$(ci_parts))

# --- make test-changed: what runner/subjects.tsv selects for the files that differ from the commit SINCE
part_few-sim = $(checker) sim --seeds 1..50 --jobs $(JOBS)
part_few-nodes = $(checker) nodes --seeds 1..6 --jobs $(JOBS)
part_few-healing = $(checker) nodes --layout healing --seeds 1..2 --jobs $(JOBS)
part_few-archive = $(checker) nodes --layout archive --seeds 1..2 --jobs $(JOBS)
part_few-explore = tests/sim/explore.sh 10000 $(checker) --jobs $(JOBS)
part_few-mirror = $(checker) mirror --seeds 1..2
part_few-shards = $(checker) shards --seeds 1..2
selection = $(BUILD)/selection.tsv
# Only a test that names RAFTKV_TEST_BIN needs the test VFS, and with it the build with sanitizers.
selected_variant = $(if $(call containing,RAFTKV_TEST_BIN,$(e2e_files)),/san)
part_e2e-selected = $(call run_e2e,TITLES=$(selection) $(call \
	programs_in,$(BUILD),$(BUILD)$(selected_variant),$(BUILD)),!full$(comma)!long,$(E2E_JOBS))

few_parts := $(addprefix few-,sim nodes healing archive explore mirror shards)
changed_parts := $(few_parts) e2e-selected
selected_parts = $(strip $(if $(unit_files),unit) $(filter $(subst *,%,$(SELECTED)),$(few_parts)) $(if $(e2e_files),e2e-selected))
outdated_parts = $(filter $(subst *,%,$(SELECTED)),$(all_parts))
selected_build = $(test_build) $(if $(selected_variant),&& $(submake) VARIANT=san CHECKERS=release all tools)
test-changed:
	@mkdir -p $(BUILD) && tests/runner/subjects.py $(SINCE) >$(selection)
	+@$(again) test-selected SELECTED="$$(cut -f1 $(selection) | uniq | xargs)"
test-selected: unit_files := $(filter $(SELECTED),$(unit_files))
test-selected: e2e_files := $(filter $(SELECTED),$(e2e_files))
test-selected:
	+@$(if $(selected_parts),$(call run_parts,$(selected_build),$(selected_parts)),echo 'test-changed: no quick test concerns the changed files')
	@$(if $(outdated_parts),echo "test-changed: these longer tests have not run: make test-all PARTS='$(outdated_parts)'")

# --- make test-all. Each part needs only the part "build" before it, and runner/subjects.tsv says which files outdate it.
part_clang = $(submake) BUILD=$(BUILD)/clang CC=clang-22 all units tools && \
	tests/sim/same.sh 20 $(checker) $(BUILD)/clang/bin/raftkv-check && $(BUILD)/clang/bin/raftkv-check nodes --seeds 1..20
part_flags = tests/compat/flags.sh $(BUILD)/flags-test $(JOBS)
part_lint = $(submake) lint-all
part_manual = $(submake) lint-links lint-man lint-words && $(call run_e2e,$(usual_programs),!none,1,$(call \
	containing,REPO/man|REPO/README|page_commands|share/man,$(e2e_files)))
part_unit-san = $(sanitized_units)
part_fuzz = $(again) fuzz
# Its power losses are simulated, so a real disk would only add the time of its syncs.
part_points = TMPDIR=$$(TMPDIR= tests/scratch.sh) RAFTKV_POINTS=10000 $(BUILD)/san/tests/unit/store_points
# This part simulates the power losses of real nodes, and keeps its files in memory for the same reason.
part_power = TMPDIR= RAFTKV_BIN=$(BUILD)/bin tests/power/power.py && \
	TMPDIR=$$(TMPDIR= tests/scratch.sh) RAFTKV_BIN=$(BUILD)/bin tests/power/old_formats.py
part_sim-long = $(checker) sim --seeds 1..10000 --coverage --jobs $(JOBS)
part_nodes-long = $(checker) nodes --seeds 1..1500 --coverage --jobs $(JOBS)
part_conversions = $(checker) nodes --layout conversion --seeds 1..100 --coverage --jobs $(JOBS) && \
	$(checker) nodes --layout conversion --time 3m --jobs $(JOBS)
part_nodes-space = $(checker) nodes --layout space --seeds 1..120 --coverage --jobs $(JOBS)
part_nodes-healing = $(checker) nodes --layout healing --seeds 1..200 --coverage --jobs $(JOBS)
part_nodes-archive = $(checker) nodes --layout archive --seeds 1..200 --coverage --jobs $(JOBS)
part_nodes-narrow = $(checker) nodes --layout narrow --seeds 1..64 --coverage --jobs $(JOBS)
part_nodes-signals = $(checker) nodes --layout signals --seeds 1..450 --coverage --jobs $(JOBS)
part_nodes-load = $(checker) nodes --layout load --seeds 1..280 --coverage --jobs $(JOBS)
part_nodes-clones = $(checker) nodes --layout clones --seeds 1..300 --coverage --jobs $(JOBS)
part_nodes-formats = $(checker) nodes --layout formats --seeds 1..1000 --coverage --jobs $(JOBS)
part_nodes-san = $(BUILD)/san/bin/raftkv-check nodes --seeds 1..30 --jobs $(JOBS)
part_explore-long = tests/sim/explore.sh 10000000 $(checker) --jobs $(JOBS)
part_mirror-long = $(checker) mirror --seeds 1..500 --coverage
part_hand-over = $(checker) mirror --search --writes 2 --switches 3
part_shards-long = $(checker) shards --seeds 1..500 --coverage
part_moves = $(checker) shards --search --moves 2 --writes 0 --thaws 0 --cancels 0
part_histories = RAFTKV_HISTORIES=1000000 $(BUILD)/san/tests/unit/history_model
part_odd = RAFTKV_HISTORIES=100000 $(BUILD)/san/tests/unit/history_odd
part_long = $(call run_e2e,$(usual_programs),long,1,$(call tagged,long))
part_kills = RAFTKV_POINTS=10000 $(usual_programs) bats -f every.step tests/e2e/backup.bats
part_memory = RAFTKV_BIN=$(BUILD)/bin tests/measure/catch_up.sh
part_join = $(call run_join,BOUNDS=no SIZE=4000000000)
part_join-busy = $(call run_join,BOUNDS=no WRITE=10000)
part_run-1 = SHARE=1/2 tests/run/faults.sh $(checker) 8s 1
part_run-2 = SHARE=2/2 tests/run/faults.sh $(checker) 8s 1
part_owners = $(checker) run --moves 300 --switches 100
part_etcd = $(usual_programs) tests/etcd/all.sh
# The arguments are a suite of Debian, and the name of the folder for its etcd.
compare_with_etcd = DEBIAN_SUITE=$(1) tests/compat/debian13_unpack.sh $(BUILD)/${2} etcd-server $(foreach count,1 3,&& \
	$(usual_programs) tests/etcd/run.sh --members $(count) differential.py --reference $(BUILD)/${2}/root/usr/bin/etcd && \
	$(usual_programs) tests/etcd/run.sh --members $(count) --dropin differential.py --exact \
	--reference $(BUILD)/${2}/root/usr/bin/etcd)
part_etcd34 = tests/compat/etcd_release.sh 3.4 && $(call run_e2e,E2E_ETCD=3.4 $(usual_programs),!long,$(E2E_JOBS),\
	$(sort tests/e2e/etcd_accept.bats $(call containing,command -v etcd,$(e2e_files))))
part_etcd35 = $(call compare_with_etcd,trixie,etcd-3.5)
part_etcd-testing = $(call compare_with_etcd,forky,etcd-testing)
use_etcd35 = tests/compat/debian13_unpack.sh $(BUILD)/etcd-3.5 etcd-server etcd-client && \
	export PATH="$(abspath $(BUILD))/etcd-3.5/root/usr/bin:$$PATH:$(CURDIR)/build/etcd-clients/bin"
part_dropin = $(use_etcd35) && \
	tests/etcd/dropin.sh $(BUILD)/bin/raftkv-etcd && $(usual_programs) tests/etcd/run.sh --etcd --members 3 swap.sh
part_drill = $(use_etcd35) && $(usual_programs) tests/etcd/run.sh --dropin --members 3 drill.sh
part_gray = $(use_etcd35) && tests/run/gray.sh $(checker) $(BUILD)/etcd-3.5/root/usr/bin/etcd
part_buckets = S3_SERVER=seaweedfs $(usual_programs) tests/etcd/run.sh buckets.sh && \
	S3_SERVER=rclone $(usual_programs) tests/etcd/run.sh buckets.sh
part_chart = $(usual_programs) tests/etcd/run.sh --dropin --members 3 chart.sh
part_firefox = $(call run_e2e,E2E_BROWSER=firefox $(call programs_in,$(BUILD),$(BUILD)),browser,$(JOBS),$(call tagged,browser))
part_debian13 = tests/compat/debian13.sh $(BUILD)
part_package = tests/deploy/package.sh $(BUILD)
part_from-git = tests/deploy/from_git.sh
# Together these run every test with each number of I/O threads, and under each sanitizer.
e2e_share = $(shell printf '%s\n' $(e2e_files) | sed -n $(1)~$(2)p)
part_e2e-release = $(call run_e2e,E2E_IO_THREADS=0 $(usual_programs),!long,$(E2E_JOBS))
$(foreach n,1 2,$(eval part_e2e-san-$(n) = $$(call e2e_of_variant,san,E2E_IO_THREADS=1,$$(call e2e_share,$(n),2))))
$(foreach n,1 2 3,$(eval part_e2e-tsan-$(n) = $$(submake) VARIANT=tsan all tools && \
	$$(call e2e_of_variant,tsan,BATS_TEST_TIMEOUT=1800 E2E_IO_THREADS=3,$$(call e2e_share,$(n),3))))
part_unit-tsan = $(submake) VARIANT=tsan units && $(call run_units,$(call all_units,tsan),900)
part_soak = $(again) soak N=$(N) SEED=$(SEED) SUBJECT="$(SUBJECT)"
museum_shares := 1 2 3 4
$(foreach n,$(museum_shares),$(eval part_museum-$(n) = \
	$$(again) museum BUGS="$$$$(basename -s .patch tests/museum/*.patch | sed -n $(n)~$(words $(museum_shares))p | xargs)"))

all_parts := manual clang flags lint unit-san fuzz points power sim-long nodes-long conversions nodes-space nodes-healing nodes-archive \
	nodes-narrow nodes-signals nodes-load nodes-clones nodes-formats nodes-san explore-long mirror-long hand-over shards-long moves histories odd e2e-release long kills memory join join-busy run-1 run-2 gray owners \
	etcd etcd34 etcd35 etcd-testing dropin buckets drill chart firefox $(museum_shares:%=museum-%) debian13 package from-git e2e-san-1 e2e-san-2 unit-tsan \
	e2e-tsan-1 e2e-tsan-2 e2e-tsan-3 soak
test-all: export RAFTKV_FULL = 1
test-all: export TMPDIR ?= /tmp
test-all: export WERROR = 1
test-all: export RECORD_SETTINGS = $(foreach name,CC CPPFLAGS CFLAGS EXTRA_CFLAGS LDFLAGS SUBJECT N SEED FUZZ_SECONDS,$(name)=$($(name)))
test-all:
	+@RECORD=$(BUILD)/record BUDGET='$(BUDGET)' $(call run_parts,$(submake) all tools && $(submake) VARIANT=san all tools units,$(all_parts))

# For tests/lint/tiers.py: the tier, name and command of each part.
tier_of = $(firstword $(foreach tier,test ci changed all,$(if $(filter $(1),$($(tier)_parts)),$(tier))) none)
list-parts:
	@:$(foreach part,$(patsubst part_%,%,$(filter part_%,$(.VARIABLES))),$(info $(call tier_of,$(part)) $(part) $(part_$(part))))
