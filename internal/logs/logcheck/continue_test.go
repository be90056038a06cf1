package logcheck

import (
	"testing"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestValuesThatWereStoredAsWrittenAreTheSame(t *testing.T) {
	fields := []*typesv1.DataField{
		{Name: "fee", Type: typesv1.DataType_DATA_TYPE_NUMBER}, {Name: "ttl", Type: typesv1.DataType_DATA_TYPE_DURATION}, {Name: "due", Type: typesv1.DataType_DATA_TYPE_TIME},
	}
	type data = map[string]string
	for _, c := range []struct {
		read, stored data
		same         bool
	}{
		{data{"fee": "3000", "ttl": "1m0s", "note": "x"}, data{"fee": "3.000", "ttl": "PT1M", "due": "0001-01-01T00:00:00Z", "note": "x"}, true},
		{data{"fee": "7.5"}, data{"fee": "7,6"}, false},
		{data{"fee": "7.5", "note": "x"}, data{"fee": "7,5", "note": "y"}, false},
		{nil, data{"fee": "7,5"}, false},
		{data{"fee": "7.5"}, nil, false},
	} {
		if sameData(c.read, c.stored, fields, sameText) != c.same {
			t.Errorf("%v and %v: want %t", c.read, c.stored, c.same)
		}
	}
}
