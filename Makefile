# make demo   three nodes on this machine: a ring forms, breaks, heals
# make test   every test; as root also those with real clusters in network namespaces
# make sim    ten thousand simulated clusters, and large rings; minutes
# make promises   does each checker find the mistakes that the table of promises says? minutes
# make fuzz   atheris on every decoder of bytes from outside, a minute each
# make sanitize   the compiled modules under AddressSanitizer and UndefinedBehaviorSanitizer
# make bench  beside stock corosync: throughput, latency, CPU; as root, half an hour
# make quorum beside stock nodes and corosync-vqsim: every feature, every mix; as root, hours
# make libais the library for C programs, in libais/lib
# make examples   programs that show the services, in build/examples
# make lint   ruff and mypy --strict
# make soak   bad links between stock nodes and ours: the ring stays as it is; as root, an hour
# make neighbours   versions of corosync beside ours, and the table of them; as root, minutes
# make drop-in   Pacemaker, pcs, crmsh and others, the Debian package on it; as root, many minutes
# make install   into PREFIX (/usr/local), below DESTDIR; make uninstall takes it away
# make deb      a Debian package, in build/deb
# make rpm      an RPM package, in build/rpm
# make wheels   wheels for x86-64 and arm64, for each Python from 3.11 that is here, in dist/
# Each sets up what it needs: packages of the system (as root), then a Python environment in .venv.

PYTHON ?= python3
VENV ?= .venv
# Without it a node takes three times as long to start, and the tests start hundreds.
export PYTHONDONTWRITEBYTECODE =
export PYTHONPYCACHEPREFIX ?= $(CURDIR)/build/pycache
bin = $(VENV)/bin
# What is compiled, as setup.py finds it.
modules = $(sort $(shell find ipc aisexec -name '_*.pyx'))
sources = setup.cfg setup.py pyproject.toml $(modules) $(sort $(shell find ipc aisexec -name '*.pxd')) \
	$(wildcard ipc/*.h) ipc/guard.c ipc/ring.c ipc/ring_files.c ipc/semaphore.c

library = libais/lib/libais.so.1
library_sources = $(wildcard libais/src/* libais/ocf/*.c libais/include/*.h libais/include/*/*.h ipc/*.h \
	ipc/layouts/*.py) ipc/guard.c ipc/ring.c ipc/ring_files.c ipc/semaphore.c

.PHONY: demo test sim promises fuzz sanitize bench quorum libais examples lint drop-in soak neighbours install \
	uninstall deb rpm wheels clean

# Arguments for pytest, as in: make test TESTS="tests/unit -k ring"
TESTS ?=
# make test ALL=1 also runs variants of what other tests show.
ALL ?=
# Modules of tests in their order: see tests/harness/turns.py.
side_by_side = -n 3 --dist loadgroup --no-loadscope-reorder

demo: bootstrap-demo $(VENV)/.stamp
	@$(bin)/python -m tools.demo.command

test: bootstrap-test $(VENV)/.stamp $(library)
	@$(bin)/python -m pytest $(if $(ALL),--all) $(or $(strip $(TESTS)),$(side_by_side))

# As in: make sim SEEDS=20000-30000
SEEDS ?= 10000
# The same for the AIS services, of which those seeds have little.
SERVICE_SEEDS ?= 4000

sim: bootstrap-lint $(VENV)/.stamp
	$(bin)/aisexec-sim --seeds $(SEEDS) --jobs $$(nproc)
	$(bin)/aisexec-sim --seeds $(SERVICE_SEEDS) --profile services --jobs $$(nproc)
	$(bin)/python -m aisexec.sim.cluster.large 32 64

promises: bootstrap-lint $(VENV)/.stamp
	@$(bin)/python -m pytest --all $(side_by_side) tests/sim/test_promises.py tests/sim/test_mutations.py

# As in: make fuzz SECONDS=600 TARGETS="totem_recovery ipc_server"
SECONDS ?= 60
TARGETS ?=

fuzz: bootstrap-lint $(VENV)/.stamp
	@$(bin)/python -c "import atheris" 2>/dev/null || \
		$(bin)/python -m pip install --quiet --disable-pip-version-check --editable '.[dev,fuzz]'
	$(bin)/python -m tests.fuzz.run --seconds $(SECONDS) $(TARGETS)

examples: libais $(patsubst libais/examples/%.c,build/examples/%,$(wildcard libais/examples/*.c))

build/examples/%: libais/examples/%.c $(wildcard libais/examples/*.h) $(library)
	@mkdir -p $(@D)
	$(CC) -O2 $$($(bin)/python -m libais --cflags) -o $@ $< $$($(bin)/python -m libais --libs) -pthread

# Arguments for pytest, as in: make sanitize SANITIZE="tests/unit -k twin"
SANITIZE ?=

sanitize: bootstrap-lint $(VENV)/.stamp
	$(bin)/python -m tests.sanitize $(SANITIZE)

# As in: make bench BENCH="--quick --only one latency"
BENCH ?=

bench: bootstrap-test $(VENV)/.stamp
	$(bin)/python -m tests.bench $(BENCH)

# As in: make quorum VQSIM=2000 FEATURE=device
VQSIM ?= 600
FEATURE ?= 1

quorum: bootstrap-test $(VENV)/.stamp
	AISEXEC_VQSIM=$(VQSIM) AISEXEC_QUORUM_MATRIX=$(FEATURE) $(bin)/python -m pytest -q tests/quorum

libais: bootstrap-lint $(VENV)/.stamp $(library)

# An installation into .venv has made it, too; this is quick.
$(library): $(library_sources) | $(VENV)/.stamp
	@$(bin)/python setup.py -q build_libais

lint: bootstrap-lint $(VENV)/.stamp
	$(bin)/ruff check .
	$(bin)/mypy

# Arguments for pytest, as in: make drop-in DROP_IN="tests/drop_in/test_qdevice.py"
DROP_IN ?= tests/drop_in

drop-in: bootstrap-drop-in bootstrap-deb $(VENV)/.stamp
	$(bin)/python -m pytest --timeout 300 $(DROP_IN)

# As in: make install PREFIX=/usr DESTDIR=/tmp/image; see tools/install.
PREFIX ?= /usr/local

install: bootstrap-lint
	@PYTHON=$(PYTHON) PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) tools/install

uninstall:
	@PYTHON=$(PYTHON) PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) tools/install remove

# As in: make soak MINUTES=10 MIX=aaa MODE=active
MINUTES ?= 60
MIX ?= sasa
MODE ?= passive

soak: bootstrap-test $(VENV)/.stamp
	$(bin)/python -m tests.soak --minutes $(MINUTES) --mix $(MIX) --mode $(MODE)

neighbours: bootstrap-test $(VENV)/.stamp
	$(bin)/python -m tests.drop_in.neighbours docs/operating/moving-from-corosync.md

# Packages are made of a copy: nothing of this checkout is built in, and nothing is left behind in it.
copy_sources = tar -c --exclude='*.so' --exclude='_*.c' --exclude=__pycache__ --exclude=.venv \
	--exclude=./libais/lib --exclude=./build --exclude=./.git --exclude='./.*' .

deb: bootstrap-deb
	@rm -rf build/deb && mkdir -p build/deb/source
	@$(copy_sources) | tar -x -C build/deb/source
	@debian/make-changelog >build/deb/source/debian/changelog
	@cd build/deb/source && dpkg-buildpackage --build=binary --no-sign
	@ls build/deb/*.deb

rpm: bootstrap-rpm
	@rm -rf build/rpm && mkdir -p build/rpm/source
	@$(copy_sources) | tar -x -C build/rpm/source
	@rpmbuild -bb --nodeps --define "_topdir $(CURDIR)/build/rpm" --define "sources $(CURDIR)/build/rpm/source" \
		--define "version_of_sources $$(sed -n 's/^VERSION.*"\(.*\)"$$/\1/p' aisexec/version.py)" \
		--define "_builddir $(CURDIR)/build/rpm/source" rpm/aisexec.spec
	@find build/rpm/RPMS -name '*.rpm'

wheels: bootstrap-lint
	@tools/wheel
	@ls dist/*.whl

.PHONY: bootstrap-demo bootstrap-test bootstrap-lint bootstrap-drop-in bootstrap-deb bootstrap-rpm
bootstrap-demo bootstrap-test bootstrap-lint bootstrap-drop-in bootstrap-deb bootstrap-rpm: bootstrap-%:
	@PYTHON=$(PYTHON) tools/bootstrap $*

# The compiled modules are built in place by the editable installation; if one is not there, or older
# than its source, it is done again.
python = $(firstword $(wildcard $(bin)/python) $(PYTHON))
ending = $(shell $(python) -c 'import sysconfig; print(sysconfig.get_config_var("EXT_SUFFIX"))' 2>/dev/null)
stale = $(shell for module in $(modules:.pyx=); do \
	[ "$$module$(ending)" -nt "$$module.pyx" ] || echo "$$module"; done)
ifneq ($(strip $(stale)),)
.PHONY: $(VENV)/.stamp
endif
$(VENV)/.stamp: $(sources) Makefile | bootstrap-lint
	@echo "setting up $(VENV)"
	@[ -x $(bin)/python ] || $(PYTHON) -m venv $(VENV)
	@$(bin)/python -m pip install --quiet --disable-pip-version-check --editable '.[dev]'
	@touch $@

clean:
	rm -rf aisexec_guard aisexec_ipc libais/lib $(VENV) .fuzz .sanitize build dist *.egg-info $(modules:.pyx=.c) .mypy_cache .ruff_cache .pytest_cache .hypothesis
	find ipc aisexec -name '_*.so' -delete
	find . -name __pycache__ -type d -prune -exec rm -rf {} +
