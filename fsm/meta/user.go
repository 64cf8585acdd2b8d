package meta

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"strconv"

	"warren/internal/fields"
	"warren/mq"
)

// The operations on users that two operators may send at once change one
// thing each: a new password must not take back the tags that somebody else
// has just given.

func (s *State) userAdd(op UserAdd) Result {
	if err := checkName("user", op.Name); err != nil {
		return errResult(err)
	}
	if old, ok := s.users.get([]byte(op.Name)); ok {
		if op.PasswordHash != "" && sameEncoding(old, op) { // proposed twice: nobody else has this salt
			return Result{Value: true}
		}
		return errResult(mq.Errorf(mq.PreconditionFailed, "User \"%s\" already exists", op.Name))
	}
	return s.userPut(UserPut(op))
}

func (s *State) userPassword(op UserPassword) Result {
	return s.updateUser(op.Name, func(u *User) { u.PasswordHash, u.Algorithm = op.PasswordHash, op.Algorithm })
}

func (s *State) userTags(op UserTags) Result {
	return s.updateUser(op.Name, func(u *User) { u.Tags = op.Tags })
}

func (s *State) updateUser(name string, change func(*User)) Result {
	old, ok := s.users.get([]byte(name))
	if !ok {
		return errResult(NoUser(name))
	}
	next := *old
	change(&next)
	s.putUser(&next)
	s.emit(PermissionsChanged{})
	return Result{Value: true}
}

// A User has no field that tells it from a deleted user of the same name. Instead, the operator that
// creates a user also stores, in a setting, a metadata index at which the name was free. That statement
// is true whether or not the creation succeeds, so a user is never taken for newer than it is. Builds
// of every level can store settings; a user that an older build has created has none.
const userAbsentPrefix = "user-absent:"

// UserAbsent names that setting. The name of the user is hashed to fit.
func UserAbsent(user string) string {
	return fmt.Sprintf("%s%x", userAbsentPrefix, sha256.Sum256([]byte(user)))
}

// MarkNewUser returns the operations that accompany op: the setting if op creates a user, else none.
func (v *View) MarkNewUser(op Op) []Op {
	var name string
	switch op := op.(type) {
	case UserPut:
		name = op.Name
	case UserAdd:
		name = op.Name
	}
	if name == "" || v.User(name) != nil {
		return nil
	}
	return []Op{SettingPut{Name: UserAbsent(name), Value: strconv.FormatUint(v.index, 10)}}
}

// UserDeletedSince reports whether a user that existed at a metadata index was deleted after it,
// even if another user has the name now.
func (v *View) UserDeletedSince(name string, index uint64) bool {
	text, _ := v.Setting(UserAbsent(name))
	absent, err := strconv.ParseUint(text, 10, 64)
	return v.User(name) == nil || err == nil && absent > index
}

// NoUser is what an operator hears of a user that is not there.
func NoUser(name string) *mq.Error { return mq.Errorf(mq.NotFound, "User \"%s\" does not exist", name) }

// NoVHost is what an operator hears of a vhost that is not there.
func NoVHost(name string) *mq.Error {
	return mq.Errorf(mq.NotFound, "Virtual host '%s' does not exist", name)
}

// OldPassword lets a user in beside the present one, so that clients can change theirs one after
// the other. It belongs to the present one: when that changes, or the user goes, it goes, too.
//
// Nobody makes one below LevelPasswords. So older logs mean what they did, and older builds, which
// cannot read one, never have to.
type OldPassword struct {
	User string
	Password
	UntilMs int64 // when it ends, 0 for never
}

type (
	// PasswordRotate gives a user that is there another password, and makes the present one
	// the old one, which ends at UntilMs.
	PasswordRotate struct {
		Name, PasswordHash, Algorithm string
		UntilMs                       int64
	}
	// OldPasswordPut gives a user that is there an old password in place of the one that it has.
	// Without a hash it takes that away; with UntilMs, only if it has ended by then. Value
	// says whether that changed anything.
	OldPasswordPut struct{ OldPassword }
)

func (p *OldPassword) appendTo(dst []byte) []byte {
	dst = fields.AppendString(dst, p.User)
	dst = fields.AppendString(dst, p.Hash)
	dst = fields.AppendString(dst, p.Algorithm)
	return fields.AppendInt(dst, p.UntilMs)
}

func (d *decoder) oldPassword() *OldPassword {
	return &OldPassword{User: d.Text(), Password: Password{Hash: d.Text(), Algorithm: d.Text()}, UntilMs: d.Int()}
}

func (PasswordRotate) code() opcode { return opPasswordRotate }
func (OldPasswordPut) code() opcode { return opOldPasswordPut }

func (o PasswordRotate) appendTo(dst []byte) []byte {
	return (&OldPassword{o.Name, Password{o.PasswordHash, o.Algorithm}, o.UntilMs}).appendTo(dst)
}

func (d *decoder) passwordRotate() PasswordRotate {
	p := d.oldPassword()
	return PasswordRotate{p.User, p.Hash, p.Algorithm, p.UntilMs}
}

func (o OldPasswordPut) appendTo(dst []byte) []byte { return o.OldPassword.appendTo(dst) }

func (s *State) passwordRotate(op PasswordRotate) Result {
	u, ok := s.users.get([]byte(op.Name))
	if ok && u.PasswordHash == op.PasswordHash { // proposed twice: the password before it stays
		return Result{Value: false}
	}
	r := s.userPassword(UserPassword{op.Name, op.PasswordHash, op.Algorithm})
	if r.Err == nil && u.PasswordHash != "" {
		s.oldPasswords.put([]byte(op.Name), &OldPassword{op.Name, u.Password(), op.UntilMs})
	}
	return r
}

func (s *State) oldPasswordPut(op OldPasswordPut) Result {
	key := []byte(op.User)
	if _, ok := s.users.get(key); !ok {
		return errResult(NoUser(op.User))
	}
	old, ok := s.oldPasswords.get(key)
	switch {
	case op.Hash != "":
		s.oldPasswords.put(key, &op.OldPassword)
	case !ok || op.UntilMs != 0 && !old.expired(op.UntilMs):
		return Result{Value: false}
	default:
		s.oldPasswords.delete(key)
	}
	s.emit(PermissionsChanged{})
	return Result{Value: true}
}

// putUser keeps a user that is new or has changed. An old password stays as long as the present one.
func (s *State) putUser(u *User) {
	key := []byte(u.Name)
	if old, ok := s.users.get(key); ok && old.PasswordHash != u.PasswordHash {
		s.oldPasswords.delete(key)
	}
	s.users.put(key, u)
}

func (p *OldPassword) expired(nowMs int64) bool { return p.UntilMs != 0 && p.UntilMs <= nowMs }

// OldPassword is a user's, nil if there is none that lets it in.
func (v *View) OldPassword(user string, nowMs int64) *OldPassword {
	if p := find(v.oldPasswords, []byte(user)); p != nil && !p.expired(nowMs) {
		return p
	}
	return nil
}

// OldPasswords goes through those that let their users in, by name.
func (v *View) OldPasswords(nowMs int64) iter.Seq[*OldPassword] {
	return func(yield func(*OldPassword) bool) {
		for p := range v.oldPasswords.each(nil) {
			if !p.expired(nowMs) && !yield(p) {
				return
			}
		}
	}
}

// Passwords are those that a user may log in with, the present one first.
func (v *View) Passwords(u *User, nowMs int64) []Password {
	all := []Password{u.Password()}
	if old := v.OldPassword(u.Name, nowMs); old != nil {
		all = append(all, old.Password)
	}
	return all
}

// SlowPasswords is how many slow hashes a password is compared with at most, whoever logs in.
func (v *View) SlowPasswords() (limit int) {
	for u := range v.Users() {
		n := 0
		for _, p := range v.Passwords(u, 0) { // also one that has ended: its place is taken by a stranger's
			if p.Slow() {
				n++
			}
		}
		limit = max(limit, n)
	}
	return limit
}

// oldPasswordPruneBatch is how many ended passwords are forgotten together.
const oldPasswordPruneBatch = 1000

// ForgetOldPasswords are the operations that take passwords away which have ended.
func (v *View) ForgetOldPasswords(nowMs int64) (ops []Op) {
	for p := range v.oldPasswords.each(nil) {
		if p.expired(nowMs) && len(ops) < oldPasswordPruneBatch {
			ops = append(ops, OldPasswordPut{OldPassword{User: p.User, UntilMs: nowMs}})
		}
	}
	return ops
}
