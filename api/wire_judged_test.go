package api

import (
	"reflect"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// fillAll gives every exported field a value of its own, so that an encoder cannot forget or swap one.
func fillAll(v reflect.Value, n *int) {
	*n++
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillAll(v.Elem(), n)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			v.Set(reflect.ValueOf(time.Unix(int64(*n-100), int64(*n))))
		}
		for i := range v.NumField() {
			if v.Field(i).CanSet() {
				fillAll(v.Field(i), n)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fillAll(v.Index(0), n)
		fillAll(v.Index(1), n)
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"key": "value", "empty": ""}))
	case reflect.String:
		v.SetString(strconv.Itoa(*n))
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(*n).Convert(v.Type()))
	}
}

func TestAppendJudgedResponse(t *testing.T) {
	var full *fsm.StepResult
	fillAll(reflect.ValueOf(&full).Elem(), new(int))
	full.Held, full.Context.LastSteps[1].Proof = nil, nil
	for _, r := range []*fsm.StepResult{full, {}, {Context: &fsm.StepContext{LastSteps: []fsm.StepView{{}}}}} {
		got, want := &spexv1.StepResponse{}, StepResponse(9, r)
		want.Namespace, want.Id, want.Action = "", "", ""
		if err := proto.Unmarshal(AppendJudgedResponse(nil, 9, r, r.State), got); err != nil || !proto.Equal(got, want) {
			t.Errorf("%v\ngot  %v\nwant %v", err, got, want)
		}
	}
}
