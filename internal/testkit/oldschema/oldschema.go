// Package oldschema decodes the records of snapshots as the backup commands of earlier releases do, for tests that run without
// these programs.
package oldschema

import (
	_ "embed" // for fields.txt
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

//go:embed fields.txt
var fields string

// Release is the schema of one release.
type Release struct {
	// Level is the feature level of the release.
	Level  int
	record protoreflect.MessageDescriptor
}

// Releases returns the releases that have a backup command, the oldest first.
func Releases(t testing.TB) (list []Release) {
	t.Helper()
	// since has the level at which each field of a message begins.
	since := map[string]map[int32]int{}
	var levels []int
	for line := range strings.Lines(fields) {
		words := strings.Fields(line)
		if len(words) == 0 || words[0] == "#" {
			continue
		}
		level, message := number(t, words[0]), words[1]
		levels = append(levels, level)
		if since[message] == nil {
			since[message] = map[int32]int{}
		}
		for _, word := range words[2:] {
			since[message][int32(number(t, word))] = level
		}
	}
	if !slices.Contains(levels, feature.Released) {
		t.Fatalf("internal/testkit/oldschema/fields.txt lacks the release of level %d: add its new fields, or a line without any", feature.Released)
	}
	for _, level := range slices.Compact(levels) {
		list = append(list, Release{Level: level, record: recordAt(t, since, level)})
	}
	return list
}

func number(t testing.TB, word string) int {
	n, err := strconv.Atoi(word)
	if err != nil {
		t.Fatalf("fields.txt: %v", err)
	}
	return n
}

// recordAt describes a Record without the fields that are later than a level. The messages that since lacks stay whole.
func recordAt(t testing.TB, since map[string]map[int32]int, level int) protoreflect.MessageDescriptor {
	record := (&statev1.Record{}).ProtoReflect().Descriptor()
	set := &descriptorpb.FileDescriptorSet{}
	added := map[string]bool{}
	for todo := []protoreflect.FileDescriptor{record.ParentFile()}; len(todo) > 0; todo = todo[1:] {
		file := todo[0]
		if added[file.Path()] {
			continue
		}
		added[file.Path()] = true
		set.File = append(set.File, protodesc.ToFileDescriptorProto(file))
		for i := range file.Imports().Len() {
			todo = append(todo, file.Imports().Get(i).FileDescriptor)
		}
	}
	for _, file := range set.File {
		for _, m := range file.MessageType {
			begins, listed := since[file.GetPackage()+"."+m.GetName()]
			m.Field = slices.DeleteFunc(m.Field, func(f *descriptorpb.FieldDescriptorProto) bool {
				at, released := begins[f.GetNumber()]
				return listed && (!released || at > level)
			})
			dropEmptyOneofs(m)
		}
	}
	files, err := protodesc.NewFiles(set)
	if err != nil {
		t.Fatalf("the schema of level %d: %v", level, err)
	}
	found, err := files.FindDescriptorByName(record.FullName())
	if err != nil {
		t.Fatalf("the schema of level %d: %v", level, err)
	}
	return found.(protoreflect.MessageDescriptor)
}

// dropEmptyOneofs removes the oneofs, also those of optional fields, whose fields were all removed.
func dropEmptyOneofs(m *descriptorpb.DescriptorProto) {
	var kept []*descriptorpb.OneofDescriptorProto
	for _, f := range m.Field {
		if f.OneofIndex == nil {
			continue
		}
		oneof := m.OneofDecl[f.GetOneofIndex()]
		if !slices.Contains(kept, oneof) {
			kept = append(kept, oneof)
		}
		f.OneofIndex = new(int32(slices.Index(kept, oneof)))
	}
	m.OneofDecl = kept
}

// Recode decodes a record as the release does, and returns the field of the kind that it sees and its own encoding of the record.
// Like the release, it fails for a kind that it does not know.
func (r Release) Recode(raw []byte) (kind protoreflect.Name, encoded []byte, err error) {
	record := dynamicpb.NewMessage(r.record)
	if err := proto.Unmarshal(raw, record); err != nil {
		return "", nil, fmt.Errorf("the release of level %d cannot decode the record: %w", r.Level, err)
	}
	field := record.WhichOneof(r.record.Oneofs().ByName("kind"))
	if field == nil {
		return "", nil, fmt.Errorf("the release of level %d does not know the kind of the record", r.Level)
	}
	encoded, err = proto.MarshalOptions{Deterministic: true}.Marshal(record)
	return field.Name(), encoded, err
}
