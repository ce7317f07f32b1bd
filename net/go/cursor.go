package palisade

import (
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"strconv"
	"strings"
)

const placesMax = 10_000 // Of a pool.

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

// indexOf finds the shard of a key by the cluster's rule, because events do not name their shard.
func (c cursor) indexOf(key string) int {
	if len(c) <= 1 {
		return 0
	}
	return int(crc32.ChecksumIEEE([]byte(hashedPart(key))) % uint32(len(c)))
}

// hashedPart is the key's {tag}. Without a tag, it is the key, or for a place the key of its pool.
func hashedPart(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, isWhole := strings.Cut(rest, "}"); isWhole && tag != "" {
		return tag
	}
	for {
		mark := strings.LastIndexByte(key, '#')
		place, _ := strconv.ParseUint(key[mark+1:], 10, 16)
		if mark < 0 || place >= placesMax || strconv.FormatUint(place, 10) != key[mark+1:] {
			return key
		}
		key = key[:mark]
	}
}
