import { PermissionViolationError, type NatsConnection } from "@nats-io/transport-node";

const API = String.raw`\$JS\.([^.]+\.)?API\.`;
const READS = [
  String.raw`${API}(INFO|DIRECT\.GET|STREAM\.MSG\.GET|(STREAM|CONSUMER)\.(INFO|NAMES|LIST))`,
  // The client watches buckets and downloads objects through temporary consumers.
  String.raw`${API}CONSUMER\.(CREATE|DELETE|MSG\.NEXT)\.(KV|OBJ)_[^.]+`,
  String.raw`\$JS\.FC`,
  String.raw`\$SYS\.REQ\.USER\.INFO`,
];
const READ = new RegExp(String.raw`^(${READS.join("|")})(\.|$)`);
const CREATE = new RegExp(String.raw`^${API}(STREAM|CONSUMER)\.CREATE\.`);

/** Callers share one request for a stream or a consumer. Unless it fails, they all wait for it. */
export class DroppedCreation extends PermissionViolationError {}

/** Makes a connection drop all but its reads. The client's requests go through `publish` too. */
export function dropWrites(connection: NatsConnection, dropped: (subject: string) => void): void {
  const publish = connection.publish.bind(connection);
  connection.publish = (subject, ...rest) => {
    if (READ.test(subject)) return publish(subject, ...rest);
    dropped(subject);
    if (CREATE.test(subject))
      throw new DroppedCreation("This connection only reads.", "publish", subject);
  };
}
