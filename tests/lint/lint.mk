# The gates. The linters of single files read only those that have changed since the commit in tests/lint/passed-commit,
# at which all files passed; `make lint-all` reads every file. After `make lint` has passed on a later commit, write
# that one there.
lint_out := $(BUILD)/lint
lint_cflags = -std=c11 $(DEFINES) -DRAFTKV_TEST_VFS $(WARNINGS) -Werror $(PKG_CFLAGS)

LINT_SINCE ?= $(file <tests/lint/passed-commit)
ifneq ($(filter lint-%,$(MAKECMDGOALS)),)
# Files whose own code has changed, and those for which a linter can give another verdict.
edited := $(shell tests/lint/changed.py --edited $(LINT_SINCE))
changed := $(shell tests/lint/changed.py $(LINT_SINCE))
$(if $(filter-out 0,$(.SHELLSTATUS)),$(error tests/lint/changed.py has failed))
endif
changed_of = $(filter $(changed),$(1))
# Runs the command with the files, if there are any.
with_files = $(if $(2),$(1) $(2))

linters := $(addprefix lint-,shell scripts python go cppcheck layers pure words links format conformance man museum tiers tidy)
.PHONY: lint lint-all $(linters)
lint:
	+@$(submake) -k $(linters)
lint-all:
	+@$(submake) -k $(linters) LINT_SINCE=

lint-tiers:
	@tests/lint/tiers.py
lint-layers:
	@tests/lint/layers.sh
	@tests/lint/reserved.sh
lint-words:
	@tests/lint/words.sh
lint-links:
	@tests/lint/links.py
lint-pure: $(call objects,$(filter lib/raft/% lib/replica/% lib/policy/%,$(lib_sources)))
	@tests/lint/pure.sh raft $(filter $(OUT)/obj/lib/raft/%,$^)
	@tests/lint/pure.sh replica $(filter $(OUT)/obj/lib/replica/%,$^)
	@tests/lint/pure.sh policy $(filter $(OUT)/obj/lib/policy/%,$^)
lint-format:
	@mkdir -p $(BUILD)
	@$(or $(call with_files,clang-format --dry-run -Werror,$(call changed_of,$(sources) $(headers))),true) 2>$(lint_out).format || { \
		sed -n 's/^\([^ :]*\):[0-9]*:.*/format: \1 (see clang-format -i)/p' $(lint_out).format | uniq >&2; false; }
lint-shell:
	@$(call with_files,shellcheck -x,$(call changed_of,$(shell_files)))
lint-scripts:
	@$(call with_files,tests/lint/scripts.sh,$(sort $(dir $(filter lib/%.js,$(changed)))))
lint-python:
	@$(call with_files,tests/lint/python.sh,$(filter %.py,$(changed)))
lint-go:
ifneq ($(filter tests/measure/kubeload/%,$(changed)),)
	@! gofmt -d tests/measure/kubeload | grep .
	@tests/measure/kubeload/go.sh vet
endif
# `make test` leaves the output of each unit test beside it, so that none runs twice.
conformance_outputs := $(patsubst %.c,$(OUT)/%.tap,$(filter $(unit_sources),$(shell grep -o 'tests/unit/[a-z0-9_]*\.c' tests/conformance.tsv | sort -u)))
$(conformance_outputs): %.tap: %
	@TMPDIR=$$(tests/scratch.sh) tests/runner/tap.py $(abspath $<) >/dev/null
lint-conformance: $(conformance_outputs)
	@BUILD=$(OUT) tests/lint/conformance.sh
lint-museum:
	@for bug in tests/museum/*.patch; do patch -p1 --fuzz=0 --batch --forward --silent --dry-run <$$bug || \
		{ echo "$$bug does not apply" >&2; exit 1; }; done
lint-man: $(binaries) $(man_pages)
	@tests/lint/man.sh $(BUILD)/man $(binaries)

# It reads no system headers, but must know the macros that write declarations.
bsd_macros := $(wildcard /usr/include/bsd/sys/queue.h /usr/include/bsd/sys/tree.h)
lint-cppcheck:
ifneq ($(call changed_of,$(sources)),)
	@mkdir -p $(lint_out)/cppcheck
	@cppcheck -q -j$(JOBS) --std=c11 --enable=warning,performance,portability --inline-suppr \
		--error-exitcode=1 --cppcheck-build-dir=$(lint_out)/cppcheck -D_GNU_SOURCE \
		'-Djson_object_foreach(object,key,value)=while(json_next(object,&key,&value))' \
		'-Djson_object_foreach_safe(object,next,key,value)=while(json_next(object,&key,&value,&next))' \
		-DRAFTKV_TEST_VFS -I. $(addprefix --include=,$(bsd_macros)) --suppressions-list=tests/lint/cppcheck.txt \
		$(call changed_of,$(sources))
endif

# It tells clang's own warnings too. Huge pages save it a fifth of its time.
define tidy
@mkdir -p $(@D)
$(if $(V),,@echo "  TIDY  $<")
$(Q)GLIBC_TUNABLES=glibc.malloc.hugetlb=1 clang-tidy --quiet $(1) $< -- $(lint_cflags) \
	-Wp,-dependency-file,$@.d,-MT,$@,-MP 2>$@.err || { cat $@.err; false; }
@touch $@
endef
$(lint_out)/tidy/%.ok: %.c .clang-tidy $(OUT)/flags
	$(call tidy)

# The path analysis of all files takes half an hour on two cores, so a file of which only a header has changed gets
# just the other checks.
lint-tidy: $(patsubst %.c,$(lint_out)/tidy/%.ok,$(filter $(edited),$(sources))) \
	$(patsubst %.c,$(lint_out)/tidy-quick/%.ok,$(filter-out $(edited),$(call changed_of,$(sources))))
$(lint_out)/tidy-quick/%.ok: %.c .clang-tidy $(OUT)/flags
	$(call tidy,'--checks=-clang-analyzer-*')
-include $(sources:%.c=$(lint_out)/tidy/%.ok.d) $(sources:%.c=$(lint_out)/tidy-quick/%.ok.d)
