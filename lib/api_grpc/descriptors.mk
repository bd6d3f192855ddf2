# The tables of descriptors.h are generated from the .proto files, so that server reflection follows them.
described := name=raftkv.proto lib/api_grpc/raftkv.proto \
	name=grpc/health/v1/health.proto lib/api_grpc/health.proto \
	name=grpc/reflection/v1/reflection.proto lib/api_grpc/reflection.proto \
	name=grpc/reflection/v1alpha/reflection.proto package=grpc.reflection.v1alpha lib/api_grpc/reflection.proto

$(OUT)/generated/descriptors.c: $(addprefix lib/api_grpc/descriptors.,awk mk) $(filter lib/%,$(described))
	@mkdir -p $(@D)
	$(if $(V),,@echo "  GEN   $(@:$(OUT)/%=%)")
	$(Q)rm -f $@ && LC_ALL=C awk -f $< $(described) >$@

$(OUT)/generated/descriptors.o: $(OUT)/generated/descriptors.c lib/api_grpc/descriptors.h lib/base/buf.h $(OUT)/flags
	$(Q)$(CC) $(ALL_CFLAGS) -c -o $@ $<

$(archive): $(OUT)/generated/descriptors.o
