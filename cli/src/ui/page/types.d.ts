// Declares the types that the JSDoc comments of the page use. Only the type checker reads this file; it is not served.

// The JSON that `swarmctl` sends, with only the fields that the page uses. Comments name the Rust types in cli/src/live and
// cli/src/render. Times are in RFC 3339 format, and an unset string is empty.

/** `Patch`: what has changed. In the maps, which are keyed by ID, `null` stands for a removed object. */
interface Patch {
  Whole?: true;
  Source?: string;
  Link?: Link;
  Cluster?: ClusterInfo;
  Nodes?: Record<string, ClusterNode | null>;
  Networks?: Record<string, Network | null>;
  Endpoints?: Record<string, Endpoint | null>;
  Services?: Service[];
  Events?: ClusterEvent[];
  Traffic?: Record<string, Rate>;
  Usage?: Record<string, Usage | undefined>;
  /** By the name of a stack, oldest first. */
  Releases?: Record<string, Release[]>;
  Volumes?: Volume[];
  SiteTraffic?: { Routes: Record<string, RouteTraffic>; Warnings: string[] };
  HostUsages?: Record<string, HostUsage | undefined>;
}

/** `Link`. The page sets `ended` itself when it loses the stream. */
interface Link {
  State: 'live' | 'slow' | 'stale' | 'lost' | 'ended';
  Reason?: string;
}

/** `ClusterObject` */
interface ClusterInfo {
  Cluster: ClusterView | null;
  RootExpiresAt: string;
  AllClear: string;
  IsAllChecked: boolean;
  CertificateLifetimeMs: number;
  KeyRotationMs: number | null;
  /** Empty if the manager has an older release. */
  Sites: Site[];
}

/** `SiteObject` */
interface Site {
  URL: string;
  /** Its host and path. */
  Route: string;
  Service: string;
  State: SiteState;
  Reason: string;
  CertificateExpiresAt: string;
}

type SiteState = 'up' | 'degraded' | 'down' | 'starting' | 'stopped' | 'unknown';

/** `RouteTraffic` */
interface RouteTraffic {
  Intervals: RequestSummary[];
  Recent: RequestSummary | null;
}

/** `RequestSummary` */
interface RequestSummary {
  StartMs: number;
  DurationMs: number;
  Requests: number;
  Errors: number;
  MedianUs: number | null;
  P95Us: number | null;
  IsPartial: boolean;
}

/** `HostUsage` */
interface HostUsage {
  CPUPercent: number | null;
  CPUs: number;
  Memory: Capacity | null;
  /** By directory. */
  Disks: Record<string, Capacity>;
  Error: string;
}

/** `Capacity` */
interface Capacity {
  TotalBytes: number;
  AvailableBytes: number;
}

/** `ClusterView` */
interface ClusterView {
  Managers: number;
  ReachableManagers: number;
  Survives: number;
  Leader: string;
  Warnings: string[];
  Findings: Finding[];
  BackupRepository: string;
  StateBackup: BackupState;
  Autolock: boolean;
  RootRotation: { Nodes: number; Renewed: number } | null;
}

/** `FindingObject` */
interface Finding {
  Severity: Severity;
  NodeID: string;
  OtherID: string;
  /** Hostnames. */
  Also: string[];
  What: string;
  Breaks: string;
  Cure: string;
  Since: string;
}

type Severity = 'broken' | 'risk';

/** `NodeObject` */
interface ClusterNode {
  ID: string;
  CreatedAt: string;
  Spec: { Labels: Record<string, string>; Role: string; Availability: string };
  Description: { Hostname: string; Version: string };
  Status: { State: string; Message: string; Since: string; Addr: string; DataPathAddr: string };
  Liveness: { Gossip: string; RoundTrip: string; Session: string; SessionManagerID: string };
  TLSStatus: string;
  ManagerStatus: ManagerStatus | null;
}

/** `ManagerStatus` */
interface ManagerStatus {
  Leader: boolean;
  Reachability: string;
  Trouble: string;
  Member: string;
}

/** `NetworkObject` */
interface Network {
  Name: string;
  Id: string;
  Created: string;
  Driver: string;
  EnableIPv6: boolean;
  IPAM: { Config: { Subnet: string; Gateway: string }[] };
  Internal: boolean;
  Attachable: boolean;
  Ingress: boolean;
  Encrypted: boolean;
  VNI: number;
  Options: Record<string, string>;
  Labels: Record<string, string>;
}

/** `EndpointObject` */
interface Endpoint {
  Name: string;
  NodeID: string;
  NetworkID: string;
  SandboxID: string;
  Addresses: string[];
  MacAddress: string;
  Aliases: string[];
  Ports: string[];
  VirtualAddresses: Record<string, string>;
  CreatedAt: string;
}

/** `ServiceObject` */
interface Service {
  ID: string;
  Name: string;
  Mode: string;
  Running: number;
  Wanted: number;
  Completed: number;
  Image: string;
  Update: string;
  /** Present while a hook runs or has failed, or canaries wait for promotion. */
  Gate?: { State: string; Message: string; Since: string; Output: string };
  Ports: string[];
  /** Of its HTTP routes. */
  URLs: string[];
  Labels: Record<string, string>;
  Tasks: Task[];
  /** `null` if the service is not a job, or the manager has an older release. */
  Job: Job | null;
}

/** `VolumeRow` */
interface Volume {
  Name: string;
  NodeID: string;
  Node: string;
  Service: string;
  Status: string;
  Backup: BackupState;
}

/** `BackupState` */
interface BackupState {
  Status: string;
  LastAt: string;
  Error: string;
  VerifiedAt: string;
  Damaged: boolean;
}

/** `ReleaseRow` */
interface Release {
  Number: number;
  StartedAt: string;
  User: string;
  Result: string;
  Reason: string;
  Message: string;
  RollbackTo: number | null;
  /** The lines of its plan. */
  Changes: string[];
}

/** `JobRow` */
interface Job {
  Schedule: string;
  Timezone: string;
  RunningSince: string;
  LastResult: string;
  LastEnded: string;
  Error: string;
  NextRun: string;
}

/** `LogUpdate` in cli/src/ui/logs.rs */
interface LogUpdate {
  Lines?: LogLine[];
  End?: { Reason: string; IsFinal: boolean };
}

/** `LogLine` */
interface LogLine {
  Time: string;
  Task: string;
  Text: string;
  IsProblem: boolean;
}

/** `TaskRow` */
interface Task {
  ID: string;
  Name: string;
  /** The hostname, or the ID of an unknown node. */
  Node: string;
  NodeDown: boolean;
  Canary: boolean;
  Image: string;
  State: string;
  Since: string;
  Message: string;
  Output: string;
}

/** `DescribedEvent` */
interface ClusterEvent {
  Time: string;
  Type: string;
  Action: string;
  ID: string;
  Sentence: { Before: string; Name: string; After: string; IsProblem: boolean };
}

/** `Usage` */
interface Usage {
  CPUPercent: number | null;
  CPULimitPercent: number | null;
  MemoryBytes: number | null;
  MemoryLimitBytes: number | null;
  MemoryPercent: number | null;
  Error: string;
}

/** In bytes per second. */
type Rate = [received: number, sent: number];

// The types that several files of the page share.

type Cluster = import('./cluster.js').Cluster;
type BrokenPath = [nodeID: string, otherID: string, severity: Severity];

/** Empty values are left out, and arrays are flattened. */
type Child = Node | string | number | false | null | undefined | Child[];
type Elements = Element | false | null | Elements[];
type Attributes = Record<string, string | number | false | null | undefined>;

/** What the user has chosen. An empty `group` and `names: null` leave the choice to layout.js. */
interface View {
  tab: string | null;
  search: string;
  group: string;
  names: boolean | null;
  /** The titles of the groups that the user has opened or closed. */
  toggled: Set<string>;
}

/** What one of a site's graphs shows. */
interface Metric {
  kind: string;
  name: string;
  value: (summary: RequestSummary) => number | null;
  median?: Metric['value'];
  format: (value: number) => string;
  minTop: number;
  cutsSpikes?: boolean;
}

type TimeSpan = { fromMs: number; untilMs: number };
type Sample = TimeSpan & { value: number; isPartial: boolean; title: string };
type GraphMark = { atMs: number; title: string };
type GraphFrame = TimeSpan & { minTop: number; cutsSpikes?: boolean; marks: GraphMark[]; label: string };
type Scale = { x: (ms: number) => number; y: (value: number) => number };

/** The endpoints of one network on one host. */
type Cell = { id: string; endpoint: Endpoint }[];

/** `key` is a node's ID or a group's title. `cells` is keyed by network ID. */
type HostContent = { kind: 'host'; key: string; node: ClusterNode; cells: Map<string, Cell> };
type GroupContent = { kind: 'group'; key: string; title: string; open: boolean; hosts: number; cells: Map<string, number> };
type Row = (HostContent | GroupContent) & { top: number; height: number; bottom: number };

interface Column {
  /** The network's ID. */
  key: string;
  network: Network;
  index: number;
  left: number;
  width: number;
  nameWidth: number;
  /** The first and the last row with an endpoint. */
  first?: Row;
  last?: Row;
}
