package member

import (
	"reflect"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
)

func FuzzDecodeAttempt(f *testing.F) {
	f.Add(encodeAttempt(&identity.BootstrapAttempt{ClusterID: clustertest.ClusterA, InitialMembers: []string{clustertest.NodeA, clustertest.NodeB}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := decodeAttempt(b)
		if err != nil {
			return
		}
		if again, err := decodeAttempt(encodeAttempt(a)); err != nil || !reflect.DeepEqual(a, again) {
			t.Errorf("%+v round-tripped to %+v, %v", a, again, err)
		}
	})
}
