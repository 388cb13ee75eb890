/*
 * A model of one layer whose weights are set by the rules below, not trained. It shows how a server behaves, and nothing about the quality
 * of answers. A token is a byte, and its embedding has a dimension of its own, so the output matrix is a table of what follows what.
 * One attention head looks for markers in the prompt:
 * - Without a marker it says GREETING. Under a grammar it writes about the shortest JSON that is allowed.
 * - If it is offered tools it calls one, unless the conversation has a tool's result.
 * - If the prompt has FOREVER it never stops.
 */
import { encodeGguf, type Tensor } from "./gguf.ts";

export const GREETING = "Morning";
export const FOREVER = "<forever>";
/** The length of its vectors. */
export const WIDTH = 288;

const HEAD = 32;
const HIDDEN = 32;
const [START, END] = ["<|im_start|>", "<|im_end|>"];
const [TOOLS, CALL, CALL_END, RESULT] = [
  "<tools>",
  "<tool_call>",
  "</tool_call>",
  "<tool_response>",
];
/** Each token is followed by the next. None may occur twice, so the greeting ends with a token of two letters. */
const CHAIN = [CALL, "\n", "M", "o", "r", "n", "i", "ng"];

const BYTES = Array.from({ length: 256 }, (_, byte) => String.fromCharCode(byte));
const CONTROL = [START, END];
const MARKUP = [TOOLS, CALL, CALL_END, RESULT, FOREVER];
const TOKENS = [...BYTES, "ng", ...CONTROL, ...MARKUP];
/** The dimensions in which the head tells the output what it has found. */
const [WANTS_TOOL, ENDLESS] = [WIDTH - 2, WIDTH - 1];

/** The head attends to the marker with the highest score, and passes on its dimension. */
const MARKERS: readonly { token: string; score: number; sets?: number }[] = [
  { token: TOOLS, score: 25, sets: WANTS_TOOL },
  { token: RESULT, score: 50 },
  { token: FOREVER, score: 75, sets: ENDLESS },
];

/** What it writes where a grammar forbids its first choice, the best first. Other printable characters follow, then all others. */
const FALLBACKS = [END, ...'"}],:{@1.0-a'.split("")];
/** Between two ranks, in logits: so much that no temperature changes the choice. */
const GAP = 40;

const TEMPLATE = String.raw`
{%- if tools %}
  {{- '${START}system\n${TOOLS}\n' }}
  {%- for tool in tools %}{{- tool | tojson }}{{- '\n' }}{%- endfor %}
  {{- '</tools>${END}\n' }}
{%- endif %}
{%- for message in messages %}
  {%- if message.role == 'tool' %}
    {{- '${START}user\n${RESULT}\n' + message.content + '\n</tool_response>' }}
  {%- else %}
    {{- '${START}' + message.role + '\n' + (message.content or '') }}
    {%- for call in message.tool_calls or [] %}
      {{- '${CALL}\n{"name": "' + call.function.name + '", "arguments": ' }}
      {{- call.function.arguments | tojson }}
      {{- '}\n${CALL_END}' }}
    {%- endfor %}
  {%- endif %}
  {{- '${END}\n' }}
{%- endfor %}
{%- if add_generation_prompt %}{{- '${START}assistant\n' }}{%- endif %}`;

/** The model as a GGUF file of less than 1 MB. */
export function tinyModel(): Buffer {
  const norm = { dimensions: [WIDTH], values: new Float32Array(WIDTH).fill(1) };
  // Normalising makes an embedding's one into the root of the width.
  const unit = 1 / Math.sqrt(WIDTH);
  // Of the head's dimensions, positions turn the last one least.
  const slot = HEAD - 1;
  const marker = (column: number) => MARKERS.find(({ token }) => token === TOKENS[column]);
  const flags = [WANTS_TOOL, ENDLESS];
  return encodeGguf(
    {
      "general.architecture": "llama",
      "general.name": "tiny",
      "general.file_type": 0,
      "llama.vocab_size": TOKENS.length,
      "llama.context_length": 32_768,
      "llama.embedding_length": WIDTH,
      "llama.feed_forward_length": HIDDEN,
      "llama.block_count": 1,
      "llama.attention.head_count": 1,
      "llama.attention.head_count_kv": 1,
      "llama.attention.key_length": HEAD,
      "llama.attention.value_length": HEAD,
      "llama.attention.layer_norm_rms_epsilon": { float: 1e-6 },
      "llama.rope.dimension_count": HEAD,
      "llama.rope.freq_base": { float: 1e9 },
      "tokenizer.ggml.model": "gpt2",
      "tokenizer.ggml.pre": "qwen2",
      "tokenizer.ggml.tokens": { texts: TOKENS.map(spelling) },
      "tokenizer.ggml.token_type": { integers: TOKENS.map(tokenType) },
      "tokenizer.ggml.merges": { texts: ["n g"] },
      "tokenizer.ggml.bos_token_id": TOKENS.indexOf(START),
      "tokenizer.ggml.eos_token_id": TOKENS.indexOf(END),
      "tokenizer.ggml.add_bos_token": false,
      "tokenizer.chat_template": TEMPLATE,
    },
    {
      "token_embd.weight": matrix(TOKENS.length, WIDTH, (row, column) => Number(row === column)),
      "blk.0.attn_norm.weight": norm,
      "blk.0.attn_q.weight": matrix(HEAD, WIDTH, (row) => (row === slot ? unit : 0)),
      "blk.0.attn_k.weight": matrix(HEAD, WIDTH, (row, column) =>
        row === slot ? (marker(column)?.score ?? 0) * Math.sqrt(HEAD) * unit : 0,
      ),
      "blk.0.attn_v.weight": matrix(HEAD, WIDTH, (row, column) =>
        row < flags.length && marker(column)?.sets === flags[row] ? unit : 0,
      ),
      "blk.0.attn_output.weight": matrix(WIDTH, HEAD, (row, column) =>
        Number(row === flags[column]),
      ),
      "blk.0.ffn_norm.weight": norm,
      "blk.0.ffn_gate.weight": matrix(HIDDEN, WIDTH, () => 0),
      "blk.0.ffn_up.weight": matrix(HIDDEN, WIDTH, () => 0),
      "blk.0.ffn_down.weight": matrix(WIDTH, HIDDEN, () => 0),
      "output_norm.weight": norm,
      "output.weight": matrix(
        TOKENS.length,
        WIDTH,
        (row, column) => rank(TOKENS[row]!, column) * GAP * unit,
      ),
    },
  );
}

/** What a dimension adds to the rank of the next token. */
function rank(next: string, dimension: number): number {
  if (dimension === ENDLESS) return next === "z" ? 100 : 0;
  if (dimension === WANTS_TOOL) return next === CALL ? 2 : 0;
  const last = TOKENS[dimension];
  if (last === undefined) return 0;
  if (last === "\n" && (next === CALL || next === CALL_END)) return 1;
  // It ends the list of calls rather than going on with a comma.
  if (last === "}" && next === "\n") return 0.5 - FALLBACKS.indexOf(",");
  if (CHAIN.includes(last) && next === CHAIN[CHAIN.indexOf(last) + 1]) return 2;
  if (FALLBACKS.includes(next)) return -FALLBACKS.indexOf(next);
  // The earlier a character stands in ASCII, the later it comes: no two have the same rank.
  return -FALLBACKS.length - (/^[!-~]$/.test(next) ? 127 - next.charCodeAt(0) : 128);
}

function matrix(
  rows: number,
  columns: number,
  at: (row: number, column: number) => number,
): Tensor {
  const values = Float32Array.from({ length: rows * columns }, (_, i) =>
    at(Math.floor(i / columns), i % columns),
  );
  return { dimensions: [columns, rows], values };
}

/** GPT-2's vocabulary spells the bytes that do not print with the characters from U+0100 on. */
function spelling(token: string): string {
  const unprintable = BYTES.filter((byte) => !/[!-~¡-¬®-ÿ]/.test(byte));
  return unprintable.includes(token)
    ? String.fromCharCode(256 + unprintable.indexOf(token))
    : token;
}

/** llama.cpp's numbers for a control token, one that the user has defined, and a normal one. */
function tokenType(token: string): number {
  if (CONTROL.includes(token)) return 3;
  return MARKUP.includes(token) ? 4 : 1;
}
