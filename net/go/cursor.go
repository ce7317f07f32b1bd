package palisade

import (
	"encoding/binary"
	"encoding/hex"
)

// revisionOf adds up the last complete revisions of the shards in a cursor. It is 0 for an unknown format.
func revisionOf(cursor string) (sum uint64) {
	const head, entry = 1 + 8 + 2, 4 + 8 // Version, cluster and count. Shard and revision.
	raw, err := hex.DecodeString(cursor)
	if err != nil || len(raw) < head || raw[0] != 1 || (len(raw)-head)%entry != 0 {
		return 0
	}
	for raw = raw[head:]; len(raw) > 0; raw = raw[entry:] {
		sum += binary.LittleEndian.Uint64(raw[4:])
	}
	return sum
}
