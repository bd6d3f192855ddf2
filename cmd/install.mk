# make install, make uninstall. Neither touches /etc or /var.
UNITDIR ?= $(PREFIX)/lib/systemd/system
ZSHDIR ?= $(PREFIX)/share/zsh/site-functions

to = $(DESTDIR)$(PREFIX)
doc = $(to)/share/doc/raftkv
page_of = $(to)/share/man/man$(patsubst .%,%,$(suffix $(1)))/$(notdir $(1))

# Calls $(1) with source and place of each file that goes into a directory of others.
define placed_files
$(foreach page,$(man_pages),$(call $(1),$(page),$(call page_of,$(page))))
$(foreach program,$(programs),
$(call $(1),cmd/completion/raftkv.bash,$(to)/share/bash-completion/completions/$(program))
$(call $(1),cmd/completion/raftkv.fish,$(to)/share/fish/vendor_completions.d/$(program).fish))
$(call $(1),cmd/completion/raftkv.zsh,$(DESTDIR)$(ZSHDIR)/_raftkv)
$(call $(1),cmd/raftkv-node/systemd/raftkv.sysusers,$(to)/lib/sysusers.d/raftkv.conf)
endef
define place
$(Q)install -D -m 644 $(1) '$(2)'

endef
define unplace
$(Q)rm -f '$(2)'

endef

# Name, description, options.
place_unit = $(Q)umask 022 && sed 's|@BINDIR@|$(PREFIX)/bin|; s|@DESCRIPTION@|$(2)|; s|@OPTIONS@|$(3)|' \
	cmd/raftkv-node/systemd/raftkv.service.in >'$(DESTDIR)$(UNITDIR)/$(1).service'

.PHONY: install-files
install: all install-files
	$(Q)install -D -t '$(to)/bin' $(binaries)
	@echo 'Installed below $(to). To run it as a service: man raftkv-service'

# All but the programs. The demo is left out: its keys are the source tree.
install-files:
	$(call placed_files,place)
	$(Q)install -D -m 644 -t '$(to)/share/raftkv' lib/api_grpc/raftkv.proto cmd/raftkv-node/systemd/node.json \
		lib/api_http/openapi.json examples/deploy/monitoring/*
	$(Q)install -D -t '$(doc)/examples' $(filter-out %/demo.sh,$(wildcard examples/*.sh))
	$(Q)install -D -m 644 -t '$(doc)/scenarios' tests/scenarios/*.txt
	$(Q)install -d '$(DESTDIR)$(UNITDIR)'
	$(call place_unit,raftkv,RaftKV member,--config /etc/raftkv/node.json)
	$(call place_unit,raftkv@,RaftKV member %i,--node-id %i --config /etc/raftkv/%i.json)

uninstall:
	$(call placed_files,unplace)
	$(Q)rm -f $(programs:%='$(to)/bin/%') $(patsubst %,'$(DESTDIR)$(UNITDIR)/%.service',raftkv raftkv@)
	$(Q)rm -rf '$(doc)' '$(to)/share/raftkv'
