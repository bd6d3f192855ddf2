# The profile-guided build of raftkv-check, which only `make sim` uses.
#
# The simulator spends its time in small functions that these layers call in each other, and in checks
# that never fail. The layers are therefore compiled again with link-time optimisation, guided by the
# profile of a short run. This adds about half a minute to the build and saves about 40 % of the CPU
# time of each seed.
trained_layers := base raft kv replica json check/explore check/sim
trained_sources := $(filter $(trained_layers:%=lib/%/%),$(lib_sources))
trained_objects := $(trained_sources:%.c=$(OUT)/trained/%.o)
counting_objects := $(patsubst %.c,$(OUT)/counting/%.o,$(trained_sources) cmd/raftkv-check/sim_jobs.c)
counting := $(OUT)/counting/raftkv-check
profile := $(OUT)/profile

# Warnings are off because the ordinary objects already report them. Loops here cover only a few
# members, so unrolling or vectorizing them would only waste the instruction cache.
trained_cflags = $(ALL_CFLAGS) -w -dumpbase $(profile)/$* \
	$(addprefix -fno-,tree-slp-vectorize tree-loop-vectorize unroll-loops peel-loops unswitch-loops tracer)

# Instrumented objects contain the absolute path of their profile, so rebuild them if the tree moves.
$(OUT)/counting/place: FORCE
	@mkdir -p $(@D)
	@pwd -P | cmp -s - $@ || pwd -P >$@

# The profile is written by exit(), which the simulator's child processes would skip by calling _exit().
$(OUT)/counting/%.o: %.c $(OUT)/obj/%.o $(OUT)/counting/place cmd/raftkv-check/trained.mk
	@mkdir -p $(@D)
	$(if $(V),,@echo "  CC    counting/$*.o")
	$(Q)$(CC) $(trained_cflags) -g0 -fprofile-generate -D_exit=exit -c -o $@ $<

$(counting): $(counting_objects) | \
		$(call objects,$(filter-out %/sim_jobs.c,$(wildcard cmd/raftkv-check/*.c))) $(archives)
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) -fprofile-generate $(ALL_LDFLAGS) -o $@ $^ $| $(LIBS)

# The build must succeed even if the code has a bug, so that the simulator can then report it. The
# training run's exit status is therefore ignored, and a CPU limit ends it if it loops.
$(profile)/log: $(counting)
	@rm -rf $(@D) && mkdir -p $(@D)
	$(if $(V),,@echo "  TRAIN raftkv-check")
	$(Q)cd $(@D) && { ulimit -t 20; ../counting/$(<F) sim --seeds 900001..900200 --jobs 1; \
		../counting/$(<F) explore --reads 1 --changes 1 --crashes 1 --states 50000 --jobs 1; true; } >log 2>&1

$(OUT)/trained/%.o: %.c $(profile)/log
	@mkdir -p $(@D)
	$(if $(V),,@echo "  CC    trained/$*.o")
	$(Q)$(CC) $(trained_cflags) -flto=2 -fprofile-use -fprofile-partial-training -c -o $@ $<

$(simulator): $(call objects,$(wildcard cmd/raftkv-check/*.c)) $(trained_objects) $(archives)
	$(link)
	$(Q)$(CC) $(ALL_CFLAGS) $(ALL_LDFLAGS) -w -flto=2 -o $@ $^ $(LIBS)
