// Numbers and times in words.

const units = (value, names, step) => {
  let index = 0;
  while (value >= step && index < names.length - 1) {
    value /= step;
    index += 1;
  }
  return `${number(value)} ${names[index]}`.trim();
};

export const number = value =>
  value.toLocaleString('en', {maximumFractionDigits: value < 10 ? 1 : 0});
export const bytes = value => units(value, ['B', 'KB', 'MB', 'GB', 'TB'], 1024);
export const byteRate = value => `${bytes(value)}/s`;
export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;

export function duration(seconds) {
  if (seconds < 0.00005) return '0 s';
  if (seconds < 1) return `${number(seconds * 1000)} ms`;
  if (seconds < 120) return `${number(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

export const capitalized = text => text[0].toUpperCase() + text.slice(1);

export const clock = date => date.toLocaleTimeString('en-GB');

// `today 14:05`, `16 Dec 14:05`
export function moment(date) {
  const time = date.toLocaleTimeString('en-GB', {hour: '2-digit', minute: '2-digit'});
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? `today ${time}` : `${date.toLocaleDateString('en-GB', {day: 'numeric', month: 'short'})} ${time}`;
}

// With seconds: `today 14:05:31`, `16 Dec 14:05:31`
export const precise = date => `${moment(date)}:${String(date.getSeconds()).padStart(2, '0')}`;
