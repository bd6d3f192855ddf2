# Fuzzers: one program for each tests/fuzz/fuzz_*.c, with clang's libFuzzer. `make fuzz` runs each for
# FUZZ_SECONDS, begins with the seeds and what earlier runs found worth keeping ($(BUILD)/fuzz/corpus),
# and replays tests/fuzz/cases/NAME: the inputs of mended bugs.
FUZZ_SECONDS ?= 10
fuzzers := $(patsubst %.c,$(OUT)/%,$(sort $(wildcard tests/fuzz/fuzz_*.c)))

.PHONY: fuzz fuzzers
fuzzers: $(fuzzers) $(OUT)/tests/fuzz/seeds
$(fuzzers): $(OUT)/%: $(OUT)/obj/%.o $(archives) $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -fsanitize=fuzzer -o $@ $(filter %.o,$^) $(filter %.a,$^) $(LIBS)
$(filter $(OUT)/tests/fuzz/fuzz_etcd_dir_%,$(fuzzers)): $(call objects,tests/support/etcd_maker.c tests/support/kv_maker.c)
$(OUT)/tests/fuzz/fuzz_revert_plan: $(call objects,cmd/raftkv-ctl/undo/plan.c)
$(OUT)/tests/fuzz/fuzz_sync_settings: $(call objects,cmd/raftkv-ctl/sync/settings_file.c cmd/raftkv-ctl/sync/key_set.c)
$(OUT)/tests/fuzz/seeds: $(call objects,$(wildcard tests/fuzz/seeds*.c) $(patsubst %,tests/support/%.c,command_text etcd_maker kv_maker kv_pair)) $(archives) $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -o $@ $(filter %.o %.a,$^) $(LIBS)

fuzz:
	+@$(submake) VARIANT=fuzz CC=clang-22 fuzzers
	@tests/fuzz/run.sh $(abspath $(BUILD))/fuzz $(FUZZ_SECONDS) $(BUILD)/reports/fuzz.txt
