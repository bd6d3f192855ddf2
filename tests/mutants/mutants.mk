# Two measures of the simulation of whole nodes: the random bugs that it finds, and the lines that it executes.
.PHONY: mutants nodes-coverage
mutants:
	@PYTHONDONTWRITEBYTECODE=1 tests/mutants/run.py --build '$(BUILD)' --jobs $(JOBS) --seed $(or $(SEED),1) \
		--count $(or $(MUTANTS),60) --seconds $(or $(SECONDS),60) $(if $(TESTS),--tests) $(ONLY)

# A violation does not end the run, so that the share is that of the whole time. It still fails the target.
nodes-coverage:
	+@$(submake) VARIANT=cov $(BUILD)/cov/bin/raftkv-sim
	@find $(BUILD)/cov -name '*.gcda' -delete
	@mkdir -p $(BUILD)/reports
	@$(BUILD)/cov/bin/raftkv-sim --time $(or $(TIME),10m) --jobs $(JOBS) --keep-going; status=$$?; \
		for layers in 'lib/kv lib/store lib/replica' 'lib/server lib/member lib/api_etcd'; do \
			tests/cov.sh $(BUILD)/cov $$layers; done | tee $(BUILD)/reports/$@.txt; exit $$status
