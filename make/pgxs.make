# install, uninstall and installcheck by PostgreSQL's PGXS. The Makefile runs this in a folder of links to what CMake
# has built, because PGXS has its own idea of `all`, `check` and `clean`.
EXTENSION = pgquorum
MODULES = pgquorum pgquorum_worker pgquorum_archive pgquorum_replication pgquorum_publication
MODULES += $(basename $(wildcard pgquorum_gateway.so pgquorum_monitor.so))
DATA = $(wildcard pgquorum--*.sql)
SCRIPTS = pgquorum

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
