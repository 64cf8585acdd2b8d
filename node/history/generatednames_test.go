package history

import "testing"

func TestGeneratedNames(t *testing.T) {
	for name, want := range map[string]bool{
		"reply-3f2b8c1e9d7a4b6c8e0f1a2b3c4d5e6f": true,
		"0b9e2c44-51aa-4f0e-9c3d-7d1e5a6b8f90":   true,
		"job-e0fe9b":                             true,
		"client.48213":                           true,
		"amq.gen-abc":                            true,
		"orders.v2":                              false,
		"s3-uploads":                             false,
		"facade":                                 false,
	} {
		if looksGenerated(name) != want {
			t.Errorf("%s looks generated: %v", name, !want)
		}
	}
}
