// A server of its own for a test, and the program's commands, which reach it over Protocol Buffers.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

const program = resolve(process.env.OMBAK);
const children = new Set();
export const work = mkdtempSync(join(tmpdir(), "ombak-console-"));
process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(work, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

export const certificate = join(work, "server.pem");
const key = join(work, "server-key.pem");
const request = "req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1";
execFileSync("openssl", [...request.split(" "), "-keyout", key, "-out", certificate], { stdio: "pipe" });

export const PASSWORD = "pässword:1";
const passwordFile = join(work, "password");
writeFileSync(passwordFile, PASSWORD);
const SECURITY = `add-user admin --password-file "${passwordFile}"
add-user reader --password-file "${passwordFile}"
add-source all 127.0.0.0/8 password
grant riak_kv.get,riak_kv.put,riak_kv.delete,riak_kv.list_keys,riak_kv.list_buckets on any to admin
grant riak_kv.get on maps users to reader
enable
`;

export class Server {
  #child;
  #login = [];
  #directory = mkdtempSync(join(work, "server-"));
  #environment = { OMBAK_PBC_LISTEN: "127.0.0.1:0", OMBAK_HTTP_LISTEN: "127.0.0.1:0", OMBAK_GRPC_LISTEN: "off" };

  /** A secure server has HTTPS, and the users `admin` and `reader`. */
  constructor({ secure = false, settings = {} } = {}) {
    Object.assign(this.#environment, settings);
    if (!secure) return;
    writeFileSync(join(this.#directory, "security"), SECURITY);
    this.#login = ["--tls-ca", certificate, "--user", "admin", "--password-file", passwordFile];
    Object.assign(this.#environment, {
      OMBAK_SECURITY_FILE: "security",
      OMBAK_HTTPS_LISTEN: "127.0.0.1:0",
      OMBAK_TLS_CERTIFICATE_FILE: certificate,
      OMBAK_TLS_KEY_FILE: key,
      OMBAK_TLS_REQUIRED: "false",
    });
  }

  /** After the first start, HTTP keeps its port. */
  async start() {
    const child = spawn(program, ["serve"], { cwd: this.#directory, env: this.#environment });
    children.add((this.#child = child));
    let output = "";
    await new Promise((ready, failed) => {
      child.stderr.on("data", (text) => (output += text));
      child.stdout.on("data", (text) => /^data in /m.test((output += text)) && ready());
      child.on("error", failed).on("exit", () => failed(new Error(`the server did not start:\n${output}`)));
    });
    const address = (door) => output.match(new RegExp(` serves ${door} on (\\S+)`))?.[1];
    const https = address("Riak's HTTP API over TLS");
    this.pbc = address("Riak clients");
    this.http = this.#environment.OMBAK_HTTP_LISTEN = address("Riak's HTTP API");
    this.origin = https ? `https://${https}` : `http://${this.http}`;
  }

  async kill() {
    children.delete(this.#child);
    if (this.#child.kill("SIGKILL")) await once(this.#child, "exit");
  }

  /** Runs a command in the server's directory. */
  run(words, input) {
    return execFileSync(program, words, { cwd: this.#directory, env: {}, input, encoding: "utf8", stdio: "pipe" });
  }

  client(words, input) {
    return this.run([...words, "--host", this.pbc, ...this.#login], input);
  }

  update(bucket, key, operation) {
    this.client(["update", bucket, key, "-"], JSON.stringify(operation));
  }

  fetch(bucket, key) {
    return JSON.parse(this.client(["fetch", bucket, key])).value;
  }

  put(bucket, key, value, ...options) {
    this.client(["put", bucket, key, "-", ...options], value);
  }

  siblings(bucket, key) {
    return JSON.parse(this.client(["get", bucket, key])).siblings;
  }

  keys(bucket) {
    return JSON.parse(this.client(["keys", bucket, "--json"])).keys;
  }
}
