package topology

import (
	"warren/fsm/meta"
	"warren/mq"
)

// checkPassword rejects a password hash whose algorithm is unknown, or not yet supported by all members. It
// also rejects a second password until all members can decode one.
func checkPassword(v *meta.View, op meta.Op) error {
	var p meta.Password
	rotates := false // the user will have two valid passwords
	switch op := op.(type) {
	case meta.UserPut:
		p = (*meta.User)(&op).Password()
	case meta.UserAdd:
		p = (*meta.User)(&op).Password()
	case meta.UserPassword:
		p = meta.Password{Hash: op.PasswordHash, Algorithm: op.Algorithm}
	case meta.PasswordRotate:
		p, rotates = meta.Password{Hash: op.PasswordHash, Algorithm: op.Algorithm}, true
	case meta.OldPasswordPut:
		p, rotates = op.Password, true
	}
	switch {
	case rotates && v.Level() < meta.LevelPasswords:
		return mq.Errorf(mq.PreconditionFailed, "a second password cannot be kept until all nodes are upgraded")
	case p.Hash == "":
		return nil
	case p.Algorithm != "" && meta.SaltBytes(p.Algorithm) == 0:
		return mq.Errorf(mq.PreconditionFailed, "unsupported hashing algorithm '%s'; the supported algorithms are %s", p.Algorithm, meta.HashAlgorithms)
	case p.IsSlow() && v.Level() < meta.LevelPasswords:
		return mq.Errorf(mq.PreconditionFailed, "passwords hashed with %s cannot be used until all nodes are upgraded", p.Algorithm)
	}
	return nil
}
