package view

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// ParsePast reads a point in time, or the duration since then. A day stands for so long after its beginning. An empty text is nil.
func ParsePast(text string, now time.Time, inDay time.Duration) (*timestamppb.Timestamp, error) {
	if d, err := time.ParseDuration(text); text == "" || err == nil && d == 0 {
		return nil, nil
	}
	if d, err := cli.ParseDuration(text); err == nil {
		return timestamppb.New(time.Unix(0, max(now.Add(-d).UnixNano(), int64(time.Second)))), nil
	}
	if day, err := time.Parse(time.DateOnly, text); err == nil {
		return timestamppb.New(day.Add(inDay)), nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return timestamppb.New(t), nil
	}
	return nil, fmt.Errorf("%q is neither a duration (36h, 30d), nor a day (2026-12-01), nor a time (2026-12-01T18:00:00Z)", text)
}
