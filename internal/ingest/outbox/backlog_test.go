package outbox

import "testing"

func TestTheWatermarkStaysBeforeOpenTransactions(t *testing.T) {
	var open openWriters
	for _, tt := range []struct {
		writers [][]string
		want    string
	}{
		{[][]string{{"10", "a"}}, ""}, // it may have been open for any time
		{[][]string{{"20", "a"}, {"20", "b"}}, ""},
		{[][]string{{"30", "c"}, {"30", "b"}}, "10"},
		{[][]string{{"40", "c"}}, "20"},
		{[][]string{{"50", ""}}, "50"},
	} {
		if got := open.oldest(tt.writers); !got.Equal(timeOf(tt.want)) {
			t.Errorf("%v: the watermark is %v, want %q", tt.writers, got, tt.want)
		}
	}
}
