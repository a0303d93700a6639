package manifest

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pgctl/pgctl/model"
)

const testCA = `-----BEGIN CERTIFICATE-----
MIHUMIGHAhQtraXb/ZcsOu8oUuDXEPBHTk4M3DAFBgMrZXAwDTELMAkGA1UEAwwC
Y2EwHhcNMjYxMjI3MTEyNzE1WhcNMzYxMjI0MTEyNzE1WjANMQswCQYDVQQDDAJj
YTAqMAUGAytlcAMhADdY+3QdBuQ9MKqaejU/TanOrjlp6pFmMh78YNI7U6ZFMAUG
AytlcANBAOeGb1pMEh3rRLy84BGVPWj3PccEgThH4yjx2os+9zsSOUkKHn55wiNe
m4SIDlOJ9TX0VtG+FKp/eqkZgyJm4Ao=
-----END CERTIFICATE-----
`

// fullCluster returns a valid cluster in which every field of the spec is set.
func fullCluster() *model.Cluster {
	return &model.Cluster{Name: "shop", Spec: model.ClusterSpec{
		Version:       17,
		Instances:     3,
		Parameters:    map[string]string{"wal_level": "logical"},
		InitDB:        map[string]string{"encoding": "UTF8"},
		HBA:           []string{"local all all peer"},
		AddedHBA:      []string{"host all intruder all reject"},
		Class:         "gold",
		SourceRanges:  []string{"10.0.0.0/8"},
		Users:         map[string][]string{"owner": {"CREATEDB"}},
		Databases:     map[string]string{"shop": "owner"},
		VolumeSize:    "10Gi",
		Pool:          "nvme",
		Resources:     model.Resources{CPURequest: 500, CPULimit: 2000, MemoryLimit: 1 << 30, MemoryRequest: 1 << 29},
		TuningProfile: "olap",
		Durability: model.Durability{
			Mode: model.Quorum, SyncNodes: 1, Strict: true, MaximumLag: 1024,
			AcrossDataCenters: true, ReadFencing: true,
		},
		AutoGrow:  model.AutoGrow{Maximum: "50Gi", Threshold: 70},
		WALVolume: model.Volume{Size: "4Gi", Pool: "log", AutoGrow: model.AutoGrow{Maximum: "8Gi", Threshold: 60}},
		Placement: model.Placement{
			DataCenters: []string{"a"}, HostLabels: map[string]string{"ssd": "true"}, KeepLostInstances: true,
			PrimaryDataCenter: "a",
		},
		Tags: map[string]model.Tags{"shop-2": {
			NoFailover: true, Priority: 3, NoSync: true, NoLoadBalance: true,
			CloneFrom: true, From: "shop-1", Delay: time.Hour,
		}},
		TLS: model.TLS{
			SecretName: "tls", CertificateFile: "a.crt", PrivateKeyFile: "a.key", CAFile: "ca", CASecretName: "clients",
			CRLFile: "crl",
		},
		HostTLS:    model.HostTLS{Cert: "/etc/a.crt", Key: "/etc/a.key", CA: "/etc/ca.crt", CRL: "/etc/ca.crl"},
		Ident:      []string{"people alice owner"},
		LDAPSecret: "directory",

		Rotation: model.Rotation{NewLogin: []string{"owner"}, InPlace: []string{"postgres"}, Never: []string{"other"}},
		Pooler: model.Pooler{
			Primary: true, Replica: true, Instances: 3, Mode: model.PoolSession, User: "bouncer", Schema: "auth",
			MaxDBConnections: 30, Resources: model.Resources{CPURequest: 100, CPULimit: 1000, MemoryLimit: 100 << 20},
			Parameters: map[string]string{"query_wait_timeout": "30"},
		},
		VirtualIPs: map[model.Service][]string{
			model.ServicePrimary: {"10.0.0.100"}, model.ServiceReplicaPooler: {"fd00::100"},
		},
		PreparedDatabases: map[string]model.PreparedDatabase{"books": {
			DefaultUsers: true, Extensions: map[string]string{"pgcrypto": "public"},
			Schemas: map[string]model.PreparedSchema{"data": {DefaultRoles: true, DefaultUsers: true}},
		}},
		DatabaseOptions: map[string]model.DatabaseOptions{"books": {
			Extensions: map[string]string{"citext": "public"}, Schemas: []string{"audit"},
			Settings: map[string]string{"timezone": "UTC"},
			Access:   map[string]model.DatabaseAccess{"books_data_reader_user": model.ReadAccess},
		}},
		RoleOptions: map[string]model.RoleOptions{"books_reader_user": {
			MemberOf: []string{"pg_monitor"}, ConnectionLimit: 5, Settings: map[string]string{"work_mem": "8MB"},
		}},
		Slots: map[string]model.Slot{"feed": {Database: "shop", Plugin: "pgoutput"}},
		Backup: model.Backup{
			Repository: model.Repository{
				URL: "s3://backups/pg", Endpoint: "https://s3.example.com", Region: "eu-1", CA: testCA,
				CredentialsSecret: "s3", EncryptionSecret: "age", AcceptUnencrypted: true,
			},
			Schedule: "30 2 * * *", VerifySchedule: "0 5 * * 0", Keep: 3, KeepDays: 14, MaxDataLoss: 90 * time.Second,
			MaxReadRate: "100Mi", MaxUploadRate: "20M", KeepWriting: true, KeepMonthly: 12, KeepYearly: 7,
			MaxRestoreTime: 20 * time.Minute,
			Second: model.SecondBackup{Schedule: "0 3 * * 0", Keep: 2, KeepDays: 60, Repository: model.Repository{
				URL: "s3://far/pg", Endpoint: "https://far.example.com", Region: "eu-2", CA: testCA,
				CredentialsSecret: "far", EncryptionSecret: "far-age", AcceptUnencrypted: true,
			}, KeepMonthly: 6, KeepYearly: 10},
		},
		LogicalBackup: model.LogicalBackup{Enabled: true, Schedule: "30 00 * * *", Retention: "2 weeks"},

		Port: 5432, PatroniPort: 8008, ListenAddresses: []string{"127.0.0.1"}, SocketDirs: []string{"/run/postgresql"},
		ArchiveCommand: "pgbackrest --stanza=shop archive-push %p",

		PatroniAddresses: []string{model.HostAddress}, WALDirectory: "/pgwal/pgctl", RunAsPostgres: true,

		ExtensionWorkers: model.WorkersStopped,

		DisposableUnloggedTables: true,

		MaintenanceWindows: []string{"Sat:23:00-02:00"},

		Clone: model.Clone{
			Cluster: "origin", UID: "7512", Time: time.Date(2026, 12, 25, 14, 30, 0, 0, time.UTC), LSN: 1,
			Backup: "20261225T010000Z", Timeline: 2, Thin: true, Salvage: true, Expires: time.Hour, Mask: "select 1;\n",
			MaskUser: "app", KeepOldRows: true, Refresh: "0 3 * * *",
			Instance: "origin-1",
		},
		DeletionProtection: true,

		Publications: map[string]model.Publication{"orders": {Database: "shop", Tables: []string{"public.orders"}}},
		Subscriptions: map[string]model.Subscription{
			"prices": {Database: "shop", Publication: "prices", Host: "a", Port: "5433", SourceDatabase: "erp", Secret: "erp"},
			"stock":  {Database: "shop", Publication: "stock", Cluster: "depot", TrustOwners: true, SkipComparison: true},
		},

		Standby: model.Standby{Hosts: "a,b", Ports: "5433", Slot: "copy", Cluster: "origin", UID: "7512"},
		Import:  model.Import{Hosts: "a,b", Ports: "5433", Databases: []string{"shop"}, SkipExtensions: []string{"rum"}},

		OnlineUpgrade: true,
	}}
}

// zeroEachField zeroes each leaf value below v in turn, calls visit and restores the value. It fails the test for
// values that are already empty. Map entries are not addressable, so they are modified in a copy that flush stores.
func zeroEachField(t *testing.T, path string, v reflect.Value, flush func(), visit func(path string)) {
	t.Helper()
	switch kind := v.Kind(); {
	case path == "Spec.Pooler.Resources.MemoryRequest": // poolers reserve nothing
	case path == "Spec.Durability.NoFloor": // it excludes Strict; see TestOnlyOwnStrictFieldLiftsTheFloor
	case path == "Spec.Pooler.DeclaresDefault": // it excludes any other limit; see TestDeclaredPoolLimitIsKept
	case v.IsZero() && strings.HasPrefix(path, "Spec.Subscriptions["): // cluster and host exclude each other
	case strings.HasSuffix(path, "].InheritedFrom"): // the store sets it
	case strings.Contains(path, ".Repository.Former"): // the store sets them, for a cluster that has changed its team
	case v.IsZero() || ((kind == reflect.Map || kind == reflect.Slice) && v.Len() == 0):
		t.Errorf("%s is not set; add it to fullCluster and to a section", path)
	case kind == reflect.Struct && v.Type() != reflect.TypeFor[time.Time]():
		for i := range v.NumField() {
			zeroEachField(t, path+"."+v.Type().Field(i).Name, v.Field(i), flush, visit)
		}
	case kind == reflect.Pointer:
		zeroEachField(t, path, v.Elem(), flush, visit)
	case kind == reflect.Slice:
		zeroEachField(t, path+"[0]", v.Index(0), flush, visit)
	case kind == reflect.Map:
		for _, key := range v.MapKeys() {
			entry := reflect.New(v.Type().Elem()).Elem()
			entry.Set(v.MapIndex(key))
			zeroEachField(t, fmt.Sprintf("%s[%v]", path, key), entry, func() { v.SetMapIndex(key, entry) }, visit)
		}
	default:
		saved := reflect.ValueOf(v.Interface())
		v.SetZero()
		flush()
		visit(path)
		v.Set(saved)
		flush()
	}
}

// A new field of ClusterSpec fails this test until a section reads, encodes and compares it.
func TestSectionsCoverEverySpecField(t *testing.T) {
	full := fullCluster()
	modified := fullCluster()
	checkRoundTrip(t, full)
	zeroEachField(t, "Spec", reflect.ValueOf(&modified.Spec).Elem(), func() {}, func(path string) {
		if changes := Diff(modified, full, nil); len(changes) != 1 {
			t.Errorf("changing %s: Diff = %v, want one change", path, changes)
		}
	})
}
