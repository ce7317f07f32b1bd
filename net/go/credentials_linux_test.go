package palisade

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestAPipeIsReadOnceForAllClients(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pipe")
	check(t, syscall.Mkfifo(file, 0o600))
	go func() { _ = os.WriteFile(file, []byte("hush\n"), 0) }()
	for range 2 {
		token, err := newToken(Config{TokenFile: file})
		check(t, err)
		equal(t, token.get()+token.get(), "hushhush")
	}
}

func TestATokenFileThatOtherUsersCanAccessIsRefused(t *testing.T) {
	clearEnvironment(t)
	file := writeFile(t, "hush")
	for mode, want := range map[os.FileMode]error{
		0o600: nil, 0o400: nil, 0o444: nil, 0o644: errExposed, 0o604: errExposed, 0o620: errExposed, 0o466: errExposed,
	} {
		check(t, os.Chmod(file, mode))
		if _, err := newToken(Config{TokenFile: file}); !errors.Is(err, want) {
			t.Errorf("%o: %v", mode, err)
		}
	}
	check(t, os.Chmod(file, 0o644))
	t.Setenv("PALISADE_OPEN_SECRETS", "yes")
	connect(t, Config{TokenFile: file})
}

func TestARunningClientKeepsItsTokenWhileTheNewFileIsExposed(t *testing.T) {
	clearEnvironment(t)
	file := writeFile(t, "first")
	log, logger := newJournal()
	ps, err := newProxies(Config{TokenFile: file, Logger: logger})
	check(t, err)
	check(t, os.Chmod(file, 0o644))
	check(t, os.WriteFile(file, []byte("second"), 0))
	equal(t, ps.token.get()+ps.token.get(), "firstfirst")
	check(t, os.Chmod(file, 0o600))
	equal(t, ps.token.get(), "second")
	equal(t, strings.Contains(<-log, "chmod 600"), true)
	ps.close()
	equal(t, len(log), 0)
}
