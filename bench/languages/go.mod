// For the linters. run.py builds without modules, because the peers' libraries are Debian's packages.
module palisade.invalid/workload

go 1.23

require palisade.invalid/palisade v0.0.0

replace palisade.invalid/palisade => ../../net/go
