package meta

import (
	"fmt"
	"hash/crc32"
	"os"
	"reflect"
	"strings"
	"testing"

	"warren/mq"
)

// fillByName gives each field a value that depends only on its name.
func fillByName(v reflect.Value, name string) {
	number := crc32.ChecksumIEEE([]byte(name))
	if v.Type() == reflect.TypeFor[mq.Table]() {
		v.Set(reflect.ValueOf(mq.Table{{Key: name, Value: true}}))
		return
	}

	switch v.Kind() {
	case reflect.String:
		v.SetString(name)
	case reflect.Bool:
		v.SetBool(number%2 == 0)
	case reflect.Uint8:
		v.SetUint(1)
	case reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(number % 1000))
	case reflect.Int64:
		v.SetInt(-int64(number % 1000))
	case reflect.Interface:
		v.Set(reflect.ValueOf(QueueDelete{Name: name}))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillByName(v.Index(0), name)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fillByName(value, field.Name)
			}
		}
	}
}

// A round trip cannot notice a changed layout, because that serves both directions. Only add lines to the file.
func TestOperationsKeepTheirStoredBytes(t *testing.T) {
	stored, err := os.ReadFile("testdata/operations.txt")
	if err != nil {
		t.Fatal(err)
	}

	for code := range opcode(255) {
		if blankOp(code) == nil {
			continue
		}
		v := reflect.New(reflect.TypeOf(blankOp(code))).Elem()
		fillByName(v, "")
		op := v.Interface().(Op)

		b := AppendOps(nil, op)
		if line := fmt.Sprintf("%T %x\n", op, b); !strings.Contains(string(stored), line) {
			t.Errorf("the file lacks: %s", line)
		}
		if parsed, err := ParseOps(b); err != nil || !reflect.DeepEqual(parsed, []Op{op}) {
			t.Errorf("%+v is parsed as %+v, %v", op, parsed, err)
		}
	}
}
