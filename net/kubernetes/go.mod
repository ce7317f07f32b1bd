module palisade.invalid/palisadelock

go 1.23.0

require (
	k8s.io/client-go v0.32.3
	palisade.invalid/palisade v0.0.0
)

replace palisade.invalid/palisade => ../go
