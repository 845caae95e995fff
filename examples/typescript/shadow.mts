// A device shadow: it merges each device's reports, which are arbitrary JSON objects, into the device's latest state.
//   npx tsx shadow.mts URL DEVICE '{"temperature": 21.5}'   stores a report, and prints the state
//   npx tsx shadow.mts URL DEVICE                           prints the state whenever it changes
import { Ombak } from "ombak";

const [url, device, report] = process.argv.slice(2);
const shadows = new Ombak(url).maps("shadows");

if (report === undefined) {
  for await (const shadow of shadows.watch(device)) console.log(JSON.stringify(shadow?.value ?? null));
} else {
  const shadow = await shadows.updateAndGet(device, JSON.parse(report));
  console.log(JSON.stringify(shadow?.value));
}
