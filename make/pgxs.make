# install, uninstall and installcheck by PostgreSQL's PGXS. The Makefile runs this in a folder of links to what CMake
# has built, because PGXS has its own idea of `all`, `check` and `clean`.
EXTENSION = pgquorum
MODULES = pgquorum pgquorum_worker pgquorum_archive pgquorum_flashback pgquorum_replication pgquorum_publication pgquorum_sharding
MODULES += pgquorum_router pgquorum_fusion pgquorum_replication_hooks pgquorum_crdt_types pgquorum_sharding_hooks
MODULES += $(basename $(wildcard pgquorum_gateway.so pgquorum_monitor.so))
DATA = $(wildcard pgquorum--*.sql)
SCRIPTS = pgquorum pgquorum-router pgquorum-vip
ifdef ONLY_BUILT
MODULES := $(foreach module,$(MODULES),$(if $(realpath $(module).so),$(module)))
SCRIPTS := $(foreach script,$(SCRIPTS),$(if $(realpath $(script)),$(script)))
endif

REGRESS = $(shell sed -n 's/^test: //p' $(SOURCE)/regress/schedule.d/*)
REGRESS_OPTS = --inputdir=$(SOURCE)/regress --load-extension=pgquorum --dbname=regression

# There is no bitcode to install.
override with_llvm = no
# CMake compiles: no built-in rule may remake a file here.
MAKEFLAGS += --no-builtin-rules
# Without this PGXS looks for the files beside this one.
VPATH = .
PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)

# The manual page and the completion scripts, which the program prints. They go where man and the shells look: /usr/share
# for Debian's layout, otherwise beside the server's bin directory.
HELP_ROOT ?= $(if $(filter /usr/lib/%,$(bindir)),/usr/share,$(dir $(bindir))share)
ZSH_FUNCTIONS = $(if $(filter /usr/share,$(HELP_ROOT)),vendor-completions,site-functions)
# Each is the program's arguments, joined by commas, then a colon and the path.
HELP_FILES = man:man/man1/pgquorum.1 completion,bash:bash-completion/completions/pgquorum \
	completion,zsh:zsh/$(ZSH_FUNCTIONS)/_pgquorum completion,fish:fish/vendor_completions.d/pgquorum.fish

.PHONY: install-help uninstall-help
install: install-help
install-help:
	for entry in $(HELP_FILES); do \
		file='$(DESTDIR)$(HELP_ROOT)'/$${entry#*:} && $(MKDIR_P) "$${file%/*}" && \
		./pgquorum $$(echo "$${entry%%:*}" | tr , ' ') >"$$file" && chmod 644 "$$file" || exit; \
	done

uninstall: uninstall-help
uninstall-help:
	for entry in $(HELP_FILES); do rm -f '$(DESTDIR)$(HELP_ROOT)'/$${entry#*:}; done
