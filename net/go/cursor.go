package palisade

import (
	"encoding/binary"
	"encoding/hex"
)

// A cursor has the last complete revision of each shard that a watch covers: of one shard, or of all in their order.
type cursor []uint64

// parseCursor returns nil for a format that it does not know.
func parseCursor(id string) (revisions cursor) {
	const head, entry = 1 + 8 + 2, 4 + 8 // Version, cluster and count. Shard and revision.
	raw, err := hex.DecodeString(id)
	if err != nil || len(raw) < head || raw[0] != 1 || (len(raw)-head)%entry != 0 {
		return nil
	}
	for raw = raw[head:]; len(raw) > 0; raw = raw[entry:] {
		revisions = append(revisions, binary.LittleEndian.Uint64(raw[4:]))
	}
	return revisions
}
