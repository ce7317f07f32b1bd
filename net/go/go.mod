module palisade.invalid/palisade

go 1.27
