import { plural } from "../format";
import type { TierWarning } from "../model";
import { topicLink } from "./links";
import { Notice } from "./status";

const SHOWN_MAX = 5;

const EFFECTS = {
  copy: ["Segments cannot be copied to tiered storage.", "They stay on the local disk, which fills."],
  fetch: ["Records cannot be read from tiered storage.", "Consumers of these records wait."],
  delete: ["Segments cannot be deleted from tiered storage.", "Their objects stay in the store."],
  metadata: ["The list of tiered segments cannot be read.", "No segment is copied or deleted meanwhile."],
};

function Warning({ topic, partition, partitions, operation, reason }: TierWarning) {
  const [what, effect] = EFFECTS[operation];
  return (
    <Notice tone="warning">
      <strong>{what}</strong> {effect} This concerns{" "}
      {partitions > 1 ? plural(partitions, "partition") : `partition ${partition}`} of{" "}
      {topic === null ? "a deleted topic" : topicLink(topic)}
      {reason === null ? (
        "."
      ) : (
        <>
          : <code>{reason}</code>
        </>
      )}
    </Notice>
  );
}

/** What fails in this node's tiered storage. */
export function TierWarnings({ warnings }: { warnings: TierWarning[] }) {
  return (
    <>
      {warnings.slice(0, SHOWN_MAX).map((warning) => (
        <Warning key={`${warning.topic} ${warning.operation}`} {...warning} />
      ))}
      {warnings.length > SHOWN_MAX && (
        <p class="muted">And {plural(warnings.length - SHOWN_MAX, "more such warning")}.</p>
      )}
    </>
  );
}
