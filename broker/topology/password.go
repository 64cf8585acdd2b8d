package topology

import (
	"warren/fsm/meta"
	"warren/mq"
)

// checkPassword rejects a password hash whose algorithm is unknown.
func checkPassword(op meta.Op) error {
	var p meta.Password
	switch op := op.(type) {
	case meta.UserPut:
		p = (*meta.User)(&op).Password()
	case meta.UserAdd:
		p = (*meta.User)(&op).Password()
	case meta.UserPassword:
		p = meta.Password{Hash: op.PasswordHash, Algorithm: op.Algorithm}
	case meta.PasswordRotate:
		p = meta.Password{Hash: op.PasswordHash, Algorithm: op.Algorithm}
	case meta.OldPasswordPut:
		p = op.Password
	}

	if p.Hash != "" && p.Algorithm != "" && meta.SaltBytes(p.Algorithm) == 0 {
		return mq.Errorf(mq.PreconditionFailed, "unsupported hashing algorithm '%s'; the supported algorithms are %s", p.Algorithm, meta.HashAlgorithms)
	}
	return nil
}
