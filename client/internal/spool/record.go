package spool

import (
	"encoding/binary"
	"hash/crc32"
)

// spoolMagic begins every file, and names its format.
const spoolMagic = "spexspl1"

// A record has a head and a body. The head has a checksum (CRC-32C) of the rest of the record, and
// the length of the body. The body has the kind, the number of the entry and, unless the record is a
// mark, the data of the entry.
const (
	spoolHead = 8
	spoolBody = 9
	// spoolMark is the size of a mark: a record that states that an entry is done.
	spoolMark = spoolHead + spoolBody
)

type spoolKind byte

const (
	spoolAdd  spoolKind = 1
	spoolDone spoolKind = 2
)

type spoolRecord struct {
	kind spoolKind
	seq  uint64
	data []byte
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendRecord adds the bytes of r to b.
func appendRecord(b []byte, r spoolRecord) []byte {
	at := len(b)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint32(b, uint32(spoolBody+len(r.data)))
	b = append(b, byte(r.kind))
	b = binary.LittleEndian.AppendUint64(b, r.seq)
	b = append(b, r.data...)
	binary.LittleEndian.PutUint32(b[at:], crc32.Checksum(b[at+4:], castagnoli))
	return b
}

// readRecord returns the record at the start of b and its length, which is 0 when there is no
// whole record. The data of the record is a part of b.
func readRecord(b []byte) (spoolRecord, int) {
	if len(b) < spoolMark {
		return spoolRecord{}, 0
	}
	body := uint64(binary.LittleEndian.Uint32(b[4:]))
	if body < spoolBody || body > uint64(len(b)-spoolHead) {
		return spoolRecord{}, 0
	}
	n := spoolHead + int(body)
	if crc32.Checksum(b[4:n], castagnoli) != binary.LittleEndian.Uint32(b) {
		return spoolRecord{}, 0
	}
	r := spoolRecord{kind: spoolKind(b[spoolHead]), seq: binary.LittleEndian.Uint64(b[spoolHead+1:]), data: b[spoolMark:n]}
	if r.kind != spoolAdd && (r.kind != spoolDone || len(r.data) > 0) {
		return spoolRecord{}, 0
	}
	return r, n
}

// readSpool reads the records of a file up to the first one that is not whole; good is the
// offset at which readSpool stopped. ok is false when the file does not have this format. A file
// that ends within spoolMagic was only just created, and is ok.
func readSpool(b []byte) (list []spoolRecord, good int, ok bool) {
	if len(b) < len(spoolMagic) {
		return nil, 0, string(b) == spoolMagic[:len(b)]
	}
	if string(b[:len(spoolMagic)]) != spoolMagic {
		return nil, 0, false
	}
	for good = len(spoolMagic); ; {
		r, n := readRecord(b[good:])
		if n == 0 {
			return list, good, true
		}
		list = append(list, r)
		good += n
	}
}
