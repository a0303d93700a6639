package manifest

import (
	"fmt"
	"strings"
	"testing"
)

func TestRadiusIsRefusedFrom19(t *testing.T) {
	const text = `{apiVersion: acid.zalan.do/v1, kind: postgresql, metadata: {name: shop}, spec: {numberOfInstances: 3,
  patroni: {pg_hba: [hostssl all all all radius radiusservers=auth radiussecrets=x]}, postgresql: {version: "%d"}}}`
	if _, err := Parse("", fmt.Appendf(nil, text, 18), Options{}); err != nil {
		t.Error(err)
	}
	if _, err := Parse("", fmt.Appendf(nil, text, 19), Options{}); !strings.Contains(fmt.Sprint(err), "method radius") {
		t.Errorf("on 19: %v", err)
	}
}
