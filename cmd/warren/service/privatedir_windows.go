package service

import (
	"os"

	"golang.org/x/sys/windows"
)

// makePrivateDir creates a directory that only SYSTEM and administrators can access. ProgramData is
// world-readable by default, and the node stores the secret for `warren ctl` there.
func makePrivateDir(folder string) error {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	requireRoot, err := windows.SecurityDescriptorFromString("D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)")
	if err != nil {
		return err
	}
	list, _, err := requireRoot.DACL()
	if err != nil {
		return err
	}
	return windows.SetNamedSecurityInfo(folder, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION|windows.PROTECTED_DACL_SECURITY_INFORMATION, nil, nil, list, nil)
}
