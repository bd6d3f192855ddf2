# raftkv-sim contains raftkv-node, raftkv-ctl and raftkv-etcd, whose main functions get other names. The simulator's
# layers replace functions of the C library, so they stay out of the archive that the other programs use.
guests := node ctl etcd
guest_objects := $(call objects,$(filter-out %/main.c,$(filter $(guests:%=cmd/raftkv-%/%),$(cmd_sources)))) \
	$(guests:%=$(OUT)/obj/cmd/raftkv-%/guest.o)
wrapped_by = $(shell sed -nE 's/^WRAP[^,]*, ([a-z_0-9]+).*/\1/p' $(1))
wrapped = $(call wrapped_by,$(sim_sources))

$(OUT)/obj/cmd/raftkv-%/guest.o: $(OUT)/obj/cmd/raftkv-%/main.o
	$(Q)objcopy --redefine-sym main=$*_main --wildcard --localize-symbol '*malloc_conf' $< $@

# The simulated disk takes the place of the test VFS.
guest_objects += $(patsubst %,$(OUT)/obj/lib/store/fault/%.plain.o,fault_rules fault_vfs)
$(OUT)/obj/%.plain.o: %.c $(OUT)/obj/%.o
	$(Q)$(CC) $(ALL_CFLAGS) -URAFTKV_TEST_VFS -c -o $@ $<

# A run writes its coverage through a weak reference, which alone would not fetch the function from libgcov.
sim_ldflags_cov := -u __gcov_dump

$(OUT)/bin/raftkv-sim: $(call objects,$(filter cmd/raftkv-sim/%,$(cmd_sources)) $(sim_sources) \
		cmd/raftkv-check/nodes_options.c cmd/raftkv-check/seeds.c) $(guest_objects) \
		$(archives) cmd/raftkv-sim/processes.ld $(OUT)/flags
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(filter-out $(fast_linker),$(ALL_LDFLAGS)) -Wl,-T,$(filter %.ld,$^) \
		$(wrapped:%=-Wl,--wrap=%) $(sim_ldflags_$(VARIANT)) -o $@ $(filter %.o %.a,$^) $(LIBS)
