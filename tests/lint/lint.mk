# The gates. Compiler checks keep a stamp per file in $(BUILD)/lint, so that only what changed is
# looked at again.
lint_out := $(BUILD)/lint
lint_cflags = -std=c11 $(DEFINES) -DRAFTKV_TEST_VFS $(WARNINGS) -Werror $(PKG_CFLAGS)

.PHONY: lint lint-layers lint-pure lint-words lint-format lint-shell lint-cppcheck \
	lint-tidy lint-conformance lint-man lint-museum lint-scripts lint-python lint-rules lint-analysers \
	lint-all lint-tidy-changed lint-links lint-go
lint:
	+@$(submake) -k lint-analysers lint-rules lint-tidy-changed
lint-all:
	+@$(submake) -k lint-analysers lint-rules lint-tidy
lint-rules: lint-layers lint-pure lint-words lint-links lint-format lint-conformance lint-man lint-museum
lint-analysers: lint-shell lint-scripts lint-python lint-go lint-cppcheck

lint-layers:
	@tests/lint/layers.sh
	@tests/lint/curl.sh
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
	@clang-format --dry-run -Werror $(sources) $(headers) 2>$(lint_out).format || { \
		sed -n 's/^\([^ :]*\):[0-9]*:.*/format: \1 (see clang-format -i)/p' $(lint_out).format | uniq >&2; false; }
lint-shell:
	@shellcheck -x $(shell_files)
lint-scripts:
	@tests/lint/scripts.sh
lint-python:
	@tests/lint/python.sh
lint-go:
	@! gofmt -d tests/measure/kubeload | grep .
	@tests/measure/kubeload/go.sh vet
lint-conformance:
	+@$(submake) VARIANT=san units && BUILD=$(BUILD)/san tests/lint/conformance.sh
lint-museum:
	@for bug in tests/museum/*.patch; do patch -p1 --fuzz=0 --batch --forward --silent --dry-run <$$bug || \
		{ echo "$$bug does not apply" >&2; exit 1; }; done
lint-man: $(binaries) $(man_pages)
	@tests/lint/man.sh $(BUILD)/man $(binaries)

# It reads no system headers, but must know the macros that write declarations.
bsd_macros := $(wildcard /usr/include/bsd/sys/queue.h /usr/include/bsd/sys/tree.h)
lint-cppcheck:
	@mkdir -p $(lint_out)/cppcheck
	@cppcheck -q -j$(JOBS) --std=c11 --enable=warning,performance,portability --inline-suppr \
		--error-exitcode=1 --cppcheck-build-dir=$(lint_out)/cppcheck -D_GNU_SOURCE \
		'-Djson_object_foreach(object,key,value)=while(json_next(object,&key,&value))' \
		'-Djson_object_foreach_safe(object,next,key,value)=while(json_next(object,&key,&value,&next))' \
		-DRAFTKV_TEST_VFS -I. $(addprefix --include=,$(bsd_macros)) --suppressions-list=tests/lint/cppcheck.txt $(sources)

# It tells clang's own warnings too. Huge pages save it a fifth of its time.
define tidy
@mkdir -p $(@D)
$(if $(V),,@echo "  TIDY  $<")
$(Q)GLIBC_TUNABLES=glibc.malloc.hugetlb=1 clang-tidy --quiet $(1) $< -- $(lint_cflags) \
	-Wp,-dependency-file,$@.d,-MT,$@,-MP 2>$@.err || { cat $@.err; false; }
@touch $@
endef
lint-tidy: $(sources:%.c=$(lint_out)/tidy/%.ok)
$(lint_out)/tidy/%.ok: %.c .clang-tidy $(OUT)/flags
	$(call tidy)

# The path analysis of all files takes half an hour on two cores. `make lint` therefore repeats it only
# for the files that differ from the commit below, at which all of them passed it, and gives the others
# the remaining checks. After `make lint-all` has passed on a later commit, name that one here.
analysed_commit := 78b940ad
unchanged := $(filter $(shell tests/lint/unchanged.sh $(analysed_commit)),$(sources))
lint-tidy-changed: $(patsubst %.c,$(lint_out)/tidy/%.ok,$(filter-out $(unchanged),$(sources))) \
	$(unchanged:%.c=$(lint_out)/tidy-quick/%.ok)
$(lint_out)/tidy-quick/%.ok: %.c .clang-tidy $(OUT)/flags
	$(call tidy,'--checks=-clang-analyzer-*')
-include $(sources:%.c=$(lint_out)/tidy/%.ok.d) $(sources:%.c=$(lint_out)/tidy-quick/%.ok.d)
