import { bytes, plural } from "../format";
import type { RetentionWarning } from "../model";
import { jobLink, topicLink } from "./links";
import { Notice } from "./status";

const SHOWN_MAX = 5;

function Warning({ topic, partition, partitions, job, heldBytes, limitBytes }: RetentionWarning) {
  const percent = Math.floor((100 * Number(heldBytes)) / Number(limitBytes));
  return (
    <Notice tone="warning">
      <strong>Retention cannot wait much longer for {job ? <>the job {jobLink(job)}</> : "a job"}.</strong> Partition{" "}
      {partition} of {topicLink(topic)} holds {bytes(heldBytes)} for it, {percent} % of its limit of {bytes(limitBytes)}
      {partitions > 1 && `; ${plural(partitions, "partition")} are near it`}. Beyond the limit, records are deleted
      unread. Let the job catch up, or raise <code>andiron.retention.jobs.bytes</code> of the topic.
    </Notice>
  );
}

/** The topics that keep nearly as much for a job as they may. */
export function RetentionWarnings({ warnings }: { warnings: RetentionWarning[] }) {
  return (
    <>
      {warnings.slice(0, SHOWN_MAX).map((warning) => (
        <Warning key={`${warning.topic} ${warning.job}`} {...warning} />
      ))}
      {warnings.length > SHOWN_MAX && (
        <p class="muted">And {plural(warnings.length - SHOWN_MAX, "more such warning")}.</p>
      )}
    </>
  );
}
