package member

import (
	"reflect"
	"testing"

	"warren/cluster/clustertest"
	"warren/cluster/identity"
	"warren/internal/fields"
)

func FuzzDecodeAttempt(f *testing.F) {
	decode := func(b []byte) (a identity.BootstrapAttempt, _ error) {
		err := fields.Decode(b, func(c *fields.Codec) { attemptLayout(&a, c) })
		return a, err
	}
	f.Add(prepareCall.AppendRequest(nil, identity.BootstrapAttempt{ClusterID: clustertest.ClusterA, InitialMembers: []string{clustertest.NodeA, clustertest.NodeB}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := decode(b)
		if err != nil {
			return
		}
		if again, err := decode(prepareCall.AppendRequest(nil, a)); err != nil || !reflect.DeepEqual(a, again) {
			t.Errorf("%+v round-tripped to %+v, %v", a, again, err)
		}
	})
}
