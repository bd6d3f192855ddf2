# The gates. The linters of single files are the rows of linters.py, and read only the files that lack their verdict
# (verdicts.py). The other gates read the whole tree each time.

# The number of files that are analysed whatever the record says.
LINT_SAMPLE ?= 20
# With "keep", a pass does not write the record.
LINT_RECORD ?= write
# A check that the linters have gained since this commit applies only to the files that it lacks.
export LINT_BASELINE ?= d21bcb39
lint_cflags = -std=c23 $(DEFINES) -DRAFTKV_TEST_VFS $(filter-out -Werror,$(WARNINGS)) -Werror $(PKG_CFLAGS) -idirafter lib/public
verdicts = LINT_CFLAGS='$(lint_cflags)' LINT_OUT=$(BUILD)/lint LINT_SAMPLE=$(LINT_SAMPLE) JOBS=$(JOBS) tests/lint/verdicts.py

linters := $(addprefix lint-,layers pure words json links conformance man museum tiers)
file_linters := $(addprefix lint-,format spelling shell assertions python ruff mypy scripts modules go vet tidy tidy-new)
.PHONY: lint lint-all $(linters) $(file_linters)
lint:
	+@$(submake) -k $(linters); status=$$?; $(verdicts) && exit $$status
	@$(if $(filter write,$(LINT_RECORD)),$(verdicts) --record)
lint-all:
	+@$(submake) -k $(linters); status=$$?; $(verdicts) --all && exit $$status
$(file_linters): lint-%:
	@$(verdicts) $*

lint-tiers:
	@tests/lint/tiers.py
lint-layers:
	@tests/lint/layers.sh
	@tests/lint/reserved.sh
lint-words:
	@tests/lint/words.sh
lint-json:
	@tests/lint/json_literals.py
lint-links:
	@tests/lint/links.py
lint-pure: $(call objects,$(filter lib/raft/% lib/replica/% lib/policy/%,$(lib_sources)))
	@tests/lint/pure.sh raft $(filter $(OUT)/obj/lib/raft/%,$^)
	@tests/lint/pure.sh replica $(filter $(OUT)/obj/lib/replica/%,$^)
	@tests/lint/pure.sh policy $(filter $(OUT)/obj/lib/policy/%,$^)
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
